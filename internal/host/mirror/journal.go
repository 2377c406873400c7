package mirror

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// segmentPause is the time for which a segment collects writes.
	segmentPause = 50 * time.Millisecond
	// maxSegmentBytes bounds a segment, so that it can commit by a vote. A larger one is left out, and standbys
	// keep their views until the next round that does not need it.
	maxSegmentBytes = 896 << 10
	// journalRest is the time without a write after which the segments are deleted. They hold copies of values that
	// the host may have deleted.
	journalRest = 10 * time.Second
)

// A journal stores the holder's writes for the standbys.
type journal struct {
	m      *Mirror
	lock   backend.Lock
	writer writer
	// due is signaled when the standbys need another segment.
	due chan struct{}
	// changes make up the next segment, unless their size is too large. m.mu guards both.
	changes []Change
	size    int

	// n is the number of the last segment, and index the modify index of the head, or 0 if that is unknown.
	n, index uint64
	// stored is the number of slots, up to that of n, that may be in use.
	stored uint64
}

func newJournal(m *Mirror, lock backend.Lock) *journal {
	j := &journal{m: m, lock: lock, writer: writer{backend.FenceOf(lock), lock.Session()}, due: make(chan struct{}, 1)}
	signal(j.due)
	return j
}

// add appends changes to the next segment. It does nothing to a nil journal. The caller holds m.mu.
func (j *journal) add(changes []Change) {
	if j == nil {
		return
	}
	for _, c := range changes {
		j.size += c.size()
	}
	j.changes = append(j.changes, changes...)
	if j.size > maxSegmentBytes {
		j.changes = nil
	}
	signal(j.due)
}

// run stores segments until ctx ends.
func (j *journal) run(ctx context.Context) {
	var logged time.Time
	for failures := 0; ctx.Err() == nil; {
		step := j.clear
		if pause(ctx, journalRest, j.due) {
			step = j.store
		}
		err := step(ctx)
		if err == nil {
			failures = 0
			continue
		}
		failures++
		if failures > 2 && time.Since(logged) > logInterval {
			logged = time.Now()
			j.m.cfg.Log.Warn("cannot store the journal; standbys will forward requests while keys keep changing", "error", err)
		}
		j.index = 0
		signal(j.due)
		pause(ctx, min(time.Duration(failures)*minRetryPause, maxRetryPause), nil)
	}
}

// store stores the next segment. One with an unknown outcome does no harm: it cannot replace a later head, and the
// number after it is never used, so no standby relies on when it was stored.
func (j *journal) store(ctx context.Context) error {
	m := j.m
	if j.index == 0 {
		e, err := m.cfg.Storage.Get(ctx, headKey)
		if err != nil {
			return err
		}
		if e != nil {
			j.index = e.ModifyIndex
		}
		j.n, j.stored = j.n+1, slots // A predecessor may have left segments.
	}
	m.mu.Lock()
	earlier := m.inFlight()
	m.mu.Unlock()
	pause(ctx, segmentPause, nil)
	if !Holds(Drain) {
		earlier = nil
	}
	if err := awaitWrites(ctx, earlier); err != nil {
		return err
	}
	m.mu.Lock()
	changes, size, resigned := j.changes, j.size, m.term == nil || m.term.journal != j
	j.changes, j.size = nil, 0
	m.mu.Unlock()
	if resigned { // The outcome of a write may be missing.
		return errNotHolder
	}

	j.n, j.stored = j.n+1, min(j.stored+1, slots)
	h, fence := head{j.writer, j.n}, backend.FenceOf(j.lock)
	ops := []backend.TxnOp{{Verb: backend.VerbCAS, Key: headKey, Value: encodeSegment(h, nil), Index: j.index, Fence: fence}}
	if segment := encodeSegment(h, changes); size <= maxSegmentBytes && len(segment) <= m.cfg.Limits.MaxValueSize {
		ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: slotKey(j.n), Value: segment, Fence: fence})
	}
	r, err := m.cfg.Storage.Txn(ctx, ops)
	if err == nil {
		j.index = r.Results[0].Entry.ModifyIndex
	}
	return err
}

// clear deletes the segments.
func (j *journal) clear(ctx context.Context) error {
	if j.stored == 0 {
		return nil
	}
	var ops []backend.TxnOp
	for i := range j.stored {
		ops = append(ops, backend.TxnOp{Verb: backend.VerbDelete, Key: slotKey(j.n + slots - i), Fence: backend.FenceOf(j.lock)})
	}
	j.stored = 0
	_, err := j.m.cfg.Storage.Txn(ctx, ops)
	return err
}

// removeJournal deletes what a predecessor with a journal has left, because segments hold copies of values that the
// host may delete. It tries until ctx ends.
func (m *Mirror) removeJournal(ctx context.Context, lock backend.Lock) {
	for ; ctx.Err() == nil; pause(ctx, journalRest, nil) {
		e, err := m.cfg.Storage.Get(ctx, headKey)
		if err != nil {
			continue
		}
		if e == nil {
			return
		}
		ops := []backend.TxnOp{{Verb: backend.VerbDelete, Key: headKey, Fence: backend.FenceOf(lock)}}
		for n := range uint64(slots) {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbDelete, Key: slotKey(n), Fence: backend.FenceOf(lock)})
		}
		_, _ = m.cfg.Storage.Txn(ctx, ops) // The next read shows whether it has worked.
	}
}
