package txnsim

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// locks is the number of keys that serve as locks. They are the first keys of the run.
const locks = 3

// lockedListOp extends listOp. It also takes locks, raises their fences, and writes with the fences of one
// or more locks, which may be outdated.
func (r *run) lockedListOp(e *port, o **operation) error {
	n := &listRecorder{r: r}
	switch x := r.Rand.Float64(); {
	case x < 0.1:
		return session.Destroy(e.n.c, e, r.session(), r.named(e))
	case x < 0.3:
		return n.lock(e, o)
	case x < 0.4:
		return n.fence(e, o)
	case x < 0.6:
		fences := r.recentFences()
		if r.Chance(0.5) {
			return n.oneShot(e, o, fences)
		}
		return n.interactive(e, o, fences)
	}
	return r.listOp(e, o)
}

// lock acquires a key for a session and appends to it.
func (n *listRecorder) lock(e *port, o **operation) error {
	key, by := n.r.keys[n.r.Rand.IntN(locks)], n.r.session()
	was, err := e.n.c.Read(e, key)
	if err != nil {
		return err
	}
	val := n.r.appended(number(&was))
	n.r.lockedBy[val] = by
	n.lists = []history.Op{history.Read(key, n.r.contents[number(&was)]...), history.Append(key, val), history.Read(lifeOf(by), begun)}
	*o = &n.operation
	_, err = e.n.c.Run(e, []txn.Op{
		{Verb: txn.CAS, Key: key, Index: was.Index(), Data: data(val)}, {Verb: txn.Lock, Key: key, Data: data(val), Session: by},
	})
	if err == nil {
		n.r.stats.Locks++
	}
	return err
}

// fence raises the fence of a lock for the session that holds it.
func (n *listRecorder) fence(e *port, o **operation) error {
	lock := n.r.keys[n.r.Rand.IntN(locks)]
	v, err := e.n.c.Read(e, lock)
	if err != nil || v.Holder() == "" {
		return err
	}
	f := register.Fence{Key: lock, Token: v.Token}
	if slices.Contains(n.r.tried, f) {
		return nil
	}
	n.r.tried = append(n.r.tried, f)
	n.lists = []history.Op{history.Append(fenceOf(lock), int(f.Token))}
	*o = &n.operation
	raised, err := e.raise(f)
	if n.noEffect = err == nil && !raised; raised && err == nil {
		n.r.raised = append(n.r.raised, f)
	}
	return err
}

// recentFences returns recently raised fences of one or more locks.
func (r *run) recentFences() (fences []register.Fence) {
	for _, i := range r.Rand.Perm(locks)[:1+r.Rand.IntN(locks)] {
		of := slices.DeleteFunc(slices.Clone(r.raised), func(f register.Fence) bool { return f.Key != r.keys[i] })
		if len(of) > 1 && r.Chance(0.12) {
			of = of[:len(of)-1]
		}
		if len(of) > 0 {
			fences = append(fences, of[len(of)-1])
		}
	}
	return fences
}
