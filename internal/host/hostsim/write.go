package hostsim

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// keepWriting is a client that writes for as long as the role lasts.
func (r *role) keepWriting() {
	c := r.c
	c.writing.Add(1)
	defer c.writing.Add(-1)
	for wait(r.ctx, c.upTo(2*c.cfg.Pause)) && !c.resting.Load() {
		r.write()
	}
}

// write makes a put, a delete or a transaction, and records its outcome. The client may hang up.
func (r *role) write() {
	c, w := r.c, &write{origin: r.name, term: r.term, markSent: func() {}}
	m := &meter{write: w}
	ctx, hangUp := context.WithCancel(context.WithValue(r.ctx, meterKey{}, m))
	defer hangUp()
	metered, do := c.metered.Load(), r.transact
	if c.loseNext.Swap(false) {
		m.lose.Store(true)
	} else if c.oneIn(6) {
		defer time.AfterFunc(c.upTo(40*ms), hangUp).Stop()
	}
	if c.oneIn(3) || !r.access.transacts() {
		do = r.writeKey
	}
	mustFail := r.sawReversal.Load()
	err := do(ctx, w)
	if mustFail && err == nil {
		c.failf("safety", "%v has succeeded, although its server had read a write that was then reverted", w)
	}
	if err != nil && ctx.Err() == nil && strings.Contains(err.Error(), errRefused.Message) {
		r.background.Go(func() { r.judgeRefusal(w) })
	}
	w.markSent()
	c.cfg.Logf("%v after reading %v: %v", w, w.reads, err)
	if metered && c.metered.Load() {
		if n := m.calls.Load(); n > 1 {
			c.failf("cost", "%v has made %d calls", w, n)
		}
		if err != nil && ctx.Err() == nil && backend.CodeOf(err) != backend.TxnConflict {
			c.failf("progress", "%v has failed: %w", w, err)
		}
	}
	if err != nil {
		c.mu.Lock()
		w.abandoned = r.access.abandoned(err)
		c.mu.Unlock()
		r.background.Go(func() { r.recordRefusal(w, err) })
	} else if !r.crashed() {
		c.commits.Add(1)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.history.observe(w.reads)
		c.history.adopt(w.reads, r.term)
		c.history.acknowledge(w)
	}
}

// recordRefusal records that a write must have had no effect, unless the lock is gone. The error and the loss of the
// lock reach the host in either order.
func (r *role) recordRefusal(w *write, err error) {
	if wait(r.ctx, slack) && r.holds() && !r.evicted.Load() && r.access.refused(err) {
		r.c.mu.Lock()
		defer r.c.mu.Unlock()
		w.refusal = err
	}
}

// judgeRefusal requires that a server loses its lock if it is told of the storage's refusal. Another write may have ended the
// term at the same moment.
func (r *role) judgeRefusal(w *write) {
	if wait(r.ctx, slack) && r.holds() {
		r.c.failf("safety", "%v has been refused, and its server is still active", w)
	}
}

// writeKey puts or deletes a key. After an error, the cache keeps its entry.
func (r *role) writeKey(ctx context.Context, w *write) (err error) {
	k, id := r.c.IntN(hostKeys), absent
	_, version, _ := r.data.get(keyNames[k])
	if r.c.oneIn(4) {
		w.deletes = []int{k}
		r.c.begin(w)
		err = r.access.Delete(ctx, keyNames[k], false)
	} else {
		w.sets = []int{k}
		err = r.access.Put(ctx, keyNames[k], r.c.begin(w), false)
		id = w.id
	}
	if err == nil {
		r.data.put(keyNames[k], id, version)
	}
	return err
}

// transact writes two or three keys. It may first list a folder, and read some of those keys or others.
func (r *role) transact(ctx context.Context, w *write) (err error) {
	c := r.c
	tx, err := r.access.begin(ctx, false)
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	if c.oneIn(3) {
		first := c.IntN(hostKeys/keysPerFolder) * keysPerFolder
		ids, err := contents(tx.List(ctx, backend.ListQuery{Prefix: folderOf(first), Values: c.oneIn(2)}))
		if err != nil {
			return err
		}
		w.reads = findings(ids, first, keysPerFolder)
	}
	keys := c.Perm(hostKeys)
	for _, k := range keys[c.IntN(4):][:c.IntN(3)] {
		e, err := tx.Get(ctx, keyNames[k])
		if err != nil {
			return err
		}
		w.reads = append(w.reads, finding{k, idOf(e)})
	}
	time.Sleep(c.upTo(10 * ms))
	if w.sets = keys[:2]; c.oneIn(5) {
		w.deletes = keys[2:3]
	}
	value := c.begin(w)
	for _, k := range w.sets {
		err = errors.Join(err, tx.Put(keyNames[k], value, false))
	}
	for _, k := range w.deletes {
		err = errors.Join(err, tx.Delete(keyNames[k], false))
	}
	if err != nil {
		return err
	}
	if err := tx.Commit(ctx); err != nil {
		return err
	}
	for _, k := range w.keys() {
		r.data.drop(keyNames[k])
	}
	return nil
}
