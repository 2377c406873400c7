package watch

import (
	"context"
	"fmt"
	"hash/maphash"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
)

const (
	// readTimeout bounds one step of a read: a key, a set of keys, or one page of a prefix. Reading a whole
	// prefix has no time limit.
	readTimeout = 2 * core.MaxMemberTimeout
	// maxStamps is how many stamps are tracked for one prefix. Under a larger prefix, a key that the feed
	// reports without a change may be mistaken for a late change.
	maxStamps = 250_000
)

// A readResult holds the stamps read for one target.
type readResult struct {
	whole     bool
	keys      int               // number of keys read
	index     uint64            // the highest stamp read, at least 1
	stamps    map[uint64]uint64 // by key hash; incomplete if truncated is set
	truncated bool
	sum       uint64 // the checksum of all stamps, if whole is set
}

// A partialRead is an unfinished read of a whole prefix.
type partialRead struct {
	*readResult
	// after is the last key that was read.
	after string
}

// readLoop reads queued targets until the node stops. It reads a large prefix one page at a time, so that
// other targets get their turn.
func (w *Watcher) readLoop() {
	for {
		if x, whole, keys := w.dequeue(); x != nil {
			ctx, cancel := context.WithTimeout(w.core.Context(), readTimeout)
			r, err := w.readTarget(ctx, x, whole, keys)
			cancel()
			if r != nil || err != nil {
				w.finishRead(x, whole, r, err)
			} else {
				w.requeue(x)
			}
			continue
		}
		select {
		case <-w.work:
		case <-w.core.Context().Done():
			return
		}
	}
}

// dequeue takes the next target from the queue and returns which part of it to read.
func (w *Watcher) dequeue() (x *target, whole bool, keys []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 || w.core.Context().Err() != nil {
		return nil, false, nil
	}
	x = w.queue[0]
	w.queue[0] = nil
	w.queue = w.queue[1:]
	x.queued, x.busy = false, true
	if x.partial != nil {
		return x, true, nil
	}
	for key := range x.dirty {
		keys = append(keys, key)
	}
	if whole = x.whole; whole {
		x.readsStarted++
	}
	x.whole, x.dirty, x.reported = false, nil, 0
	return x, whole, keys
}

// requeue queues a target whose read has more pages.
func (w *Watcher) requeue(x *target) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if x.busy = false; w.targets[x.targetName] == x {
		w.enqueue(x)
	}
}

// finishRead applies the result of a read, or schedules a retry if it failed.
func (w *Watcher) finishRead(x *target, whole bool, r *readResult, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x.busy = false
	if w.targets[x.targetName] != x {
		return // the target was evicted in the meantime
	}
	if err != nil {
		if x.partial == nil { // otherwise the retry resumes the partial read
			x.whole, x.dirty = true, nil
		}
		w.delayRead(x)
		return
	}
	x.partial = nil
	before := x.index
	changed := x.apply(r)
	if changed {
		x.wakeups++
		x.callers.changed(x.index == before)
	}
	if whole {
		x.lastRead = x.readsStarted
	}
	if changed || whole {
		x.notify()
	}
	switch {
	case x.reported > x.dirtyLimit():
		w.delayRead(x)
	case x.whole || len(x.dirty) > 0:
		w.enqueue(x)
	}
}

// apply merges a read result into the target and reports whether anything changed.
func (x *target) apply(r *readResult) (changed bool) {
	before := x.index
	switch {
	case !x.prefix:
		x.index = r.index
	case r.whole:
		changed = x.sum != r.sum || x.sumLost
		x.index, x.keys, x.stamps, x.truncated, x.sum, x.sumLost = r.index, r.keys, r.stamps, r.truncated, r.sum, false
	default:
		changed = x.applyKeys(r)
	}
	return changed || x.index != before
}

// applyKeys merges the stamps of some keys into a prefix, and reports whether any of them changed.
func (x *target) applyKeys(r *readResult) (changed bool) {
	fell := false
	for key, now := range r.stamps {
		old, held := x.stamps[key]
		known := held || !x.truncated
		if known && now == old {
			continue
		}
		changed, fell = true, fell || now < old
		x.sum, x.sumLost = x.sum-checksum(key, old)+checksum(key, now), x.sumLost || !known
		if now == 0 {
			delete(x.stamps, key)
		} else {
			x.stamps[key] = now
		}
	}
	x.index = max(x.index, r.index)
	if fell && !x.truncated { // a tombstone was collected
		x.index = 1
		for _, stamp := range x.stamps {
			x.index = max(x.index, stamp)
		}
	}
	if len(x.stamps) > maxStamps {
		x.stamps, x.truncated = map[uint64]uint64{}, true
	}
	return changed
}

// readTarget reads a key, one page of a prefix, or some keys under a prefix. It returns a nil result while
// the prefix has more pages.
func (w *Watcher) readTarget(ctx context.Context, x *target, whole bool, keys []string) (*readResult, error) {
	switch {
	case !x.prefix:
		keys = []string{x.name}
	case whole:
		if x.partial == nil {
			x.partial = newPartialRead()
		}
		ended, err := w.readPrefixPage(ctx, x.name, x.partial)
		if err != nil || !ended {
			return nil, err
		}
		return x.partial.readResult, nil
	}
	r := &readResult{index: 1, stamps: make(map[uint64]uint64, len(keys))}
	return r, w.readStamps(ctx, keys, func(key string, stamp uint64) {
		r.index = max(r.index, stamp)
		r.stamps[hashOf(key)] = stamp
	})
}

// readStamps reads each key individually and passes its stamp to add.
func (w *Watcher) readStamps(ctx context.Context, keys []string, add func(key string, stamp uint64)) error {
	stamps := make([]uint64, len(keys))
	err := core.ForEach(len(keys), func(i int) (err error) {
		stamps[i], err = w.readStamp(ctx, keys[i])
		return err
	})
	for i, key := range keys {
		add(key, stamps[i])
	}
	return err
}

// readStamp returns the stamp of a key's last change, which may be a deletion, or 0 if none is known.
func (w *Watcher) readStamp(ctx context.Context, key string) (uint64, error) {
	v, err := w.replica.ReadCommitted(ctx, key, false)
	if err != nil {
		return 0, fmt.Errorf("watch %q: %w", key, err)
	}
	return v.Stamp(), nil
}

func newPartialRead() *partialRead {
	return &partialRead{readResult: &readResult{whole: true, index: 1, stamps: map[uint64]uint64{}}}
}

// readPrefixPage reads the stamps of the next page of keys under a prefix, each as of some moment during
// the call. The feed reports concurrent changes, which are then read again. The pages therefore need not
// form a snapshot, and the read finishes under any write load. It reports whether this was the last page.
func (w *Watcher) readPrefixPage(ctx context.Context, prefix string, p *partialRead) (ended bool, err error) {
	page, err := w.list.ReadStamps(ctx, prefix, p.after)
	if err != nil {
		return false, fmt.Errorf("watch prefix %q: %w", prefix, err)
	}
	// Read individually the keys on which the owners disagree, or whose holder has just ended.
	if err := w.readStamps(ctx, page.Unresolved, func(key string, stamp uint64) { page.Stamps[key] = stamp }); err != nil {
		return false, err
	}
	for key, stamp := range page.Stamps {
		p.add(key, stamp)
	}
	p.after = page.UpTo
	return page.Ended, nil
}

// add records the stamp of a key.
func (r *readResult) add(key string, stamp uint64) {
	r.keys++
	hash := hashOf(key)
	r.sum += checksum(hash, stamp)
	if r.index = max(r.index, stamp); stamp != 0 && !r.truncated {
		r.stamps[hash] = stamp
	}
	if len(r.stamps) > maxStamps {
		r.stamps, r.truncated = map[uint64]uint64{}, true
	}
}

// checksum returns the term of one key in the checksum of a prefix.
func checksum(keyHash, stamp uint64) uint64 {
	if stamp == 0 {
		return 0
	}
	return maphash.Comparable(hashSeed, [2]uint64{keyHash, stamp})
}

var hashSeed = maphash.MakeSeed()

// hashOf hashes a key with a seed that differs in each process.
func hashOf(key string) uint64 { return maphash.String(hashSeed, key) }
