package hostsim

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// The history covers numKeys keys. Active servers write the first hostKeys, and only foreign writes change the rest.
const hostKeys, numKeys, keysPerFolder = 18, 20, 3

// A read finds the ID of a write in a key, or one of these.
const (
	absent = 0
	// present is all that a listing of names tells.
	present = -1
)

// A finding is what a read has returned for one key.
type finding struct{ key, id int }

// A floor holds the lowest acceptable ID for each key.
type floor [numKeys]int

func (f *floor) raise(other *floor) {
	for k := range f {
		f[k] = max(f[k], other[k])
	}
}

// A write is a put, a delete or a commit. A server finishes a write before it sends one that conflicts with it, and its
// successor fences it off, so the order of the IDs is a serial order of the writes that take effect.
type write struct {
	id            int
	origin        string
	term          int64
	began         time.Time
	sets, deletes []int
	reads         []finding
	// needs is what had been acknowledged when the write began.
	needs floor
	// effective is set once the write has been acknowledged or read.
	effective bool
	// abandoned is set if the server has stopped waiting for the write. The storage may show it, and then revert it.
	abandoned bool
	// adoptedIn is the first term whose view has shown the write, or whose commits have read it, or 0.
	adoptedIn int64
	// readBy is a standby that has read the write, and reverted is set once the storage has undone it.
	readBy   string
	reverted bool
	// refusal is the error of a write that must have had no effect.
	refusal error
	// markSent ends unsent.
	unsent   context.Context
	markSent func()
}

// mayBeReverted reports whether no active server has relied on an abandoned write.
func (w *write) mayBeReverted() bool { return w.abandoned && w.adoptedIn == 0 }

func (w *write) keys() []int { return slices.Concat(w.sets, w.deletes) }

// changesKeyOf reports whether w writes a key that other reads or writes.
func (w *write) changesKeyOf(other *write) bool {
	used := other.keys()
	for _, f := range other.reads {
		used = append(used, f.key)
	}
	return slices.ContainsFunc(w.keys(), func(k int) bool { return slices.Contains(used, k) })
}

func (w *write) String() string {
	return fmt.Sprintf("write %d (by %s at %s, sets %v, deletes %v)", w.id, w.origin, stamp(w.began), w.sets, w.deletes)
}

func stamp(t time.Time) string { return t.Format("04:05.0000") }

// A snapshot is the result of a read-only transaction. last is the newest write that had begun when it ended.
type snapshot struct {
	origin string
	at     time.Time
	found  []finding
	last   int
}

// A history records the calls of all clients.
type history struct {
	// writes is indexed by ID. The first one stands for the empty storage.
	writes []*write
	// acked holds the newest acknowledged write of each key.
	acked     floor
	snapshots []snapshot
}

func newHistory() history { return history{writes: []*write{{}}} }

func (h *history) last() int { return len(h.writes) - 1 }

func (h *history) begin(w *write) {
	w.id, w.began, w.needs = len(h.writes), time.Now(), h.ackedByHosts()
	h.writes = append(h.writes, w)
}

func (h *history) acknowledge(w *write) {
	for _, k := range w.keys() {
		h.acked[k] = max(h.acked[k], w.id)
	}
	w.effective = true
}

func (h *history) ackedByHosts() floor {
	acked := h.acked
	clear(acked[hostKeys:])
	return acked
}

// explain returns the oldest write with an ID from first to last that a read may have found.
func (h *history) explain(f finding, first, last int) (id int, ok bool) {
	if f.id > 0 || f.id == absent && first == 0 {
		return f.id, first <= f.id && f.id <= last
	}
	for _, w := range h.writes[min(first, last+1) : last+1] {
		if w.refusal == nil && (f.id == absent && slices.Contains(w.deletes, f.key) || f.id == present && slices.Contains(w.sets, f.key)) {
			return w.id, true
		}
	}
	return 0, false
}

// require returns an error unless writes between the floor and last explain all findings.
func (h *history) require(found []finding, least *floor, last int) error {
	for _, f := range found {
		if _, ok := h.explain(f, least[f.key], last); !ok {
			return fmt.Errorf("key %d has %d in spite of %v", f.key, f.id, h.writes[least[f.key]])
		}
	}
	return nil
}

// observe records that the writes that a read has found have taken effect.
func (h *history) observe(found []finding) {
	for _, f := range found {
		if f.id > 0 {
			h.writes[f.id].effective = true
		}
	}
}

// observeAtStandby records what a standby has found, which it would keep in its cache.
func (h *history) observeAtStandby(found []finding, name string) {
	for _, f := range found {
		if f.id > 0 {
			h.writes[f.id].readBy = name
		}
	}
}

// adopt records that the active server of a term relies on what it has found.
func (h *history) adopt(found []finding, term int64) {
	for _, f := range found {
		if f.id > 0 && h.writes[f.id].adoptedIn == 0 {
			h.writes[f.id].adoptedIn = term
		}
	}
}

// lasting returns a floor without the writes that the servers of other terms may have reverted. A deposed server
// reads those from the storage, as a standby does.
func (h *history) lasting(f floor, term int64) floor {
	for k, id := range f {
		if w := h.writes[id]; w.term > term && w.mayBeReverted() {
			f[k] = 0
		}
	}
	return f
}

// irreversible returns a floor without the writes that may have been reverted. A deposed server can read one of those
// from the storage, because the reversal that its own term has sent may still be on its way.
func (h *history) irreversible(f floor) floor {
	for k, id := range f {
		// A missing key or a listed name has no ID, so explain may have chosen an older write that never took effect.
		if w := h.writes[id]; w.mayBeReverted() || !w.effective {
			f[k] = 0
		}
	}
	return f
}

// check judges what depends on the outcomes of writes. With any write, a snapshot must show all of it, the earlier
// writes that conflict with it, those that were acknowledged before it began, and whatever these need in turn.
func (h *history) check() error {
	var state floor
	var writers, readers [numKeys]floor
	needs := make([]floor, len(h.writes))
	for _, w := range h.writes {
		if !w.effective || w.origin == foreigner {
			continue
		}
		if w.refusal != nil {
			return fmt.Errorf("%v took effect, but it failed at a server that kept its lock: %w", w, w.refusal)
		}
		if w.reverted && w.readBy != "" {
			return fmt.Errorf("%v has been reverted, but the standby %s has read it", w, w.readBy)
		}
		if w.abandoned && w.adoptedIn == w.term {
			return fmt.Errorf("%v took effect, but its server went on believing that it had failed", w)
		}
		if err := h.require(w.reads, &state, w.id-1); err != nil {
			return fmt.Errorf("%v committed after a stale read: %w", w, err)
		}
		n := w.needs
		for _, f := range w.reads {
			n.raise(&writers[f.key])
		}
		for _, k := range w.keys() {
			n.raise(&writers[k])
			n.raise(&readers[k])
			n[k] = w.id
		}
		needs[w.id] = n
		if w.mayBeReverted() {
			continue // A snapshot must show all of it or nothing, but no later write depends on it.
		}
		for _, f := range w.reads {
			readers[f.key].raise(&n)
		}
		for _, k := range w.keys() {
			writers[k], state[k] = n, w.id
		}
	}
	for _, s := range h.snapshots {
		for _, f := range s.found {
			if f.id == present {
				continue
			}
			if err := h.require(s.found, &needs[f.id], s.last); err != nil {
				return fmt.Errorf("the snapshot of %s at %s is torn: it shows %v, but %w", s.origin, stamp(s.at), h.writes[f.id], err)
			}
		}
	}
	return nil
}
