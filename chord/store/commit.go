package store

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// slowCommit is how long a batch may take before the log says so.
const slowCommit = time.Second

// Where many write, others are about to come. So after a batch of gatherAfter requests the next one
// is held open for as long as the last sync took, and for gatherMost at most: fewer syncs leave more
// of the processor.
const (
	gatherAfter = 4
	gatherMost  = time.Millisecond
)

// maxScratch bounds the encoding buffer that is kept from batch to batch.
const maxScratch = 1 << 20

// keptBatch has Pebble keep the memory of a batch with a few values of 1 MiB for the next one.
var keptBatch = pebble.WithMaxRetainedSizeBytes(4 << 20)

// request is what one Commit gave.
type request struct {
	shard  int
	writes []register.Write
	stale  [][]byte // rows of the indexes, to be removed; then there are no writes
	bytes  int
	done   func(upTo uint64, err error)
}

// answer calls done with the number of the last write.
func (r *request) answer(err error) {
	var upTo uint64
	if n := len(r.writes); n > 0 {
		upTo = r.writes[n-1].Seq
	}
	r.done(upTo, err)
}

// queue is what waits for the committer.
type queue struct {
	mu        sync.Mutex
	wake      sync.Cond // the committer waits on it
	requests  []request
	barriers  []func(error)
	bytes     int           // of requests, and of the batch under way
	underway  chan struct{} // closed when the batch under way is durable or has failed; nil when there is none
	requested int           // of the last batch, how many requests it had
	took      time.Duration // and how long its sync
	quickest  time.Duration // see QuickestSync
	since     time.Time     // when the committer took the batch that it is at; zero when it has none
	closed    bool
	late      sync.WaitGroup // answers to what came after close
}

func (q *queue) init() { q.wake.L = &q.mu }

func (q *queue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.wake.Signal()
	q.late.Wait()
}

func (q *queue) queuedBytes() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return uint64(q.bytes)
}

// refused answers ErrClosed from another goroutine and reports true where the
// queue is closed. It is called with the lock held.
func (q *queue) refused(answer func(error)) bool {
	if !q.closed {
		return false
	}
	q.late.Add(1)
	go func() {
		defer q.late.Done()
		answer(ErrClosed)
	}()
	return true
}

// Commit queues the writes of a shard and returns. They become durable in the
// order of the calls; then done is called, once, with the Seq of the last one. An
// error means that they are not known to be durable and never will be
// acknowledged: it is ErrClosed, or one with ErrFailed.
//
// done runs on the committer, in the order of the shard's Commits, or for a
// closed store on a goroutine of its own; never inside Commit, so that the caller
// may hold a lock that done takes. It must not block, for every shard waits for
// it. The writes and the data of their cells must not be changed until then.
//
// Commit takes writes also when Overloaded, since a shard cannot take them back.
// A mark below the durable one is not written.
func (s *Store) Commit(shard int, writes []register.Write, done func(upTo uint64, err error)) {
	if shard < 0 || shard >= s.Shards() {
		panic(fmt.Sprintf("store: shard %d of %d", shard, s.Shards()))
	}
	r := request{shard: shard, writes: writes, done: done}
	for i := range writes {
		w := &writes[i]
		r.bytes += 64 + len(w.Key) + w.Cell.Value.Size() + 40*len(w.Cell.Value.Lineage)
	}
	q := &s.commits
	q.mu.Lock()
	if !q.refused(r.answer) {
		q.requests = append(q.requests, r)
		q.bytes += r.bytes
	}
	q.mu.Unlock()
	q.wake.Signal()
}

// Overloaded reports whether more than MaxQueueBytes wait for a sync. The caller
// then refuses new work.
func (s *Store) Overloaded() bool {
	s.commits.mu.Lock()
	defer s.commits.mu.Unlock()
	return s.commits.bytes > s.opts.MaxQueueBytes
}

// QuickestSync returns how long the quickest batch took since the last call; 0 if there was none.
func (s *Store) QuickestSync() (took time.Duration) {
	s.commits.mu.Lock()
	defer s.commits.mu.Unlock()
	took, s.commits.quickest = s.commits.quickest, 0
	return took
}

// Syncing returns for how long the committer has been at one batch; 0 if it has none.
func (s *Store) Syncing() time.Duration {
	s.commits.mu.Lock()
	defer s.commits.mu.Unlock()
	if s.commits.since.IsZero() {
		return 0
	}
	return time.Since(s.commits.since)
}

// Barrier calls done when everything that Load could have returned before this
// call is durable, or will never be. done runs as that of Commit.
func (s *Store) Barrier(done func(err error)) {
	q := &s.commits
	q.mu.Lock()
	if !q.refused(done) {
		q.barriers = append(q.barriers, done)
	}
	q.mu.Unlock()
	q.wake.Signal()
}

// commitAll is the committer.
func (s *Store) commitAll() {
	defer s.wg.Done()
	var batch []request
	var barriers []func(error)
	var scratch []byte
	for {
		var ok bool
		if batch, barriers, ok = s.commits.take(batch[:0], barriers[:0], s.opts.MaxBatchBytes); !ok {
			return
		}
		for _, done := range barriers { // no batch is under way here
			done(s.disk.err())
		}
		if len(batch) > 0 {
			scratch = s.commitBatch(batch, scratch)
		}
		written := 0
		for i := range batch {
			written += batch[i].bytes
		}
		clear(batch)
		clear(barriers)
		s.throttle(uint64(written))
	}
}

// take waits for something to do and moves it to batch and barriers: requests of
// at most limit bytes, but at least one. It reports false when the queue is
// closed and empty.
func (q *queue) take(batch []request, barriers []func(error), limit int) ([]request, []func(error), bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.since = time.Time{}
	for len(q.requests) == 0 && len(q.barriers) == 0 {
		if q.closed {
			return nil, nil, false
		}
		q.wake.Wait()
	}
	if q.requested >= gatherAfter && len(q.requests) > 0 && q.bytes < limit && !q.closed {
		wait := min(q.took, gatherMost)
		q.mu.Unlock()
		time.Sleep(wait)
		q.mu.Lock()
	}
	n, bytes := 0, 0
	for n < len(q.requests) && (n == 0 || bytes+q.requests[n].bytes <= limit) {
		bytes += q.requests[n].bytes
		n++
	}
	batch = append(batch, q.requests[:n]...)
	q.requests = slices.Delete(q.requests, 0, n)
	barriers = append(barriers, q.barriers...)
	clear(q.barriers)
	q.barriers = q.barriers[:0]
	if n > 0 {
		q.requested, q.underway, q.since = n, make(chan struct{}), time.Now()
	}
	return batch, barriers, true
}

// finish says that the batch under way is durable or has failed.
func (q *queue) finish(bytes int, took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.took = took
	if q.quickest == 0 || took < q.quickest {
		q.quickest = took
	}
	q.bytes -= bytes
	close(q.underway)
	q.underway = nil
}

// wait returns a channel that is closed once nothing that Pebble shows now is
// without its sync; nil means at once.
func (q *queue) wait() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.underway
}

// commitBatch makes a batch durable and answers its requests. It returns the
// encoding buffer for the next one.
func (s *Store) commitBatch(batch []request, scratch []byte) []byte {
	start := time.Now()
	scratch, err := s.writeBatch(batch, scratch[:0])
	took := time.Since(start)
	bytes, writes := 0, 0
	for i := range batch {
		bytes += batch[i].bytes
		writes += len(batch[i].writes)
	}
	if err == nil {
		s.marks.publish()
		scratch = s.recent.wrote(batch, scratch)
		s.changes.add(batch, func(*register.Write) bool { return true })
		s.expiring.add(batch, isExpiring)
	}
	s.commits.finish(bytes, took)
	s.measures.add(measured{took, writes, bytes})
	for i := range batch {
		batch[i].answer(err)
	}
	if took > slowCommit && err == nil {
		s.log.Warn("the disk is slow", "took", took, "bytes", bytes)
	}
	if cap(scratch) > maxScratch {
		return nil
	}
	return scratch
}

// writeBatch writes the requests as one batch of Pebble's and waits for its sync.
func (s *Store) writeBatch(batch []request, scratch []byte) ([]byte, error) {
	if err := s.disk.err(); err != nil {
		return scratch, err
	}
	b := s.db.NewBatch(keptBatch)
	cells := 0
	for i := range batch {
		if err := s.prune(b, batch[i].stale); err != nil {
			s.disk.fail(fmt.Errorf("remove what is stale: %w", err))
		}
	}
	for i := range batch {
		for j := range batch[i].writes {
			w := &batch[i].writes[j]
			var err error
			if w.Mark != nil {
				if mark, ok := s.marks.raise(batch[i].shard, *w.Mark); ok {
					err = b.Set(markKey(batch[i].shard), encodeMark(mark), nil)
				}
			} else if scratch = appendCellKey(scratch[:0], w.Key); w.Drop {
				if err = b.Delete(scratch, nil); err == nil {
					err = errors.Join(s.keepFenced(b, w.Key, nil), s.noteGarbage(w.Key, 0))
				}
			} else {
				cells++
				before := b.Len()
				if scratch, err = setCell(b, scratch, w.Cell); err == nil {
					err = errors.Join(s.noteGarbage(w.Key, b.Len()-before), index(b, w.Key, &w.Cell.Value), s.keepFenced(b, w.Key, &w.Cell))
				}
			}
			if err != nil {
				s.disk.fail(fmt.Errorf("write %q: %w", w.Key, err))
			}
		}
	}
	s.unflushed.Add(uint64(cells))
	err := s.apply(b)
	if err == nil {
		s.fencedWritten()
		s.compactor.garbage.publish()
	}
	return scratch, err
}

// setCell puts a cell into a batch, under the key that scratch holds, and returns scratch. The data
// ends a cell's encoding, and is copied only once.
func setCell(b *pebble.Batch, scratch []byte, c register.Cell) ([]byte, error) {
	key, data := len(scratch), c.Value.Data
	c.Value.Data = nil
	scratch = register.AppendCell(scratch, &c)
	row := b.SetDeferred(key, len(scratch)-key+len(data))
	copy(row.Key, scratch)
	copy(row.Value[copy(row.Value, scratch[key:]):], data)
	return scratch, row.Finish()
}
