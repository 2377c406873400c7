//go:build nodesim

package nodesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// locks is the workload in which callers take a lock from each other, and keep writing after they have lost it.
type locks struct {
	*callers
	// locked and fenced are the highest tokens that were acknowledged.
	locked, fenced uint64
	refused, read  map[int]bool
	// holders are those whose fences are in force.
	holders []holder
	// unraised is set if no holder calls Fence, so that each write has to check the lock.
	unraised bool
}

// holder is a caller that has had the lock.
type holder struct {
	session string
	fence   backend.Fence
}

func startLocks(c *callers) {
	startIncrements(c, nil)
	l := &locks{callers: c, refused: map[int]bool{}, read: map[int]bool{}, unraised: oneIn(3)}
	c.logf("LOCKS unraised %v", l.unraised)
	c.loop(3, time.Second, func() {
		var h holder
		if _, _, err := c.call("lock", func(ctx context.Context, s storage) error { return l.acquire(ctx, s, &h) }); err != nil {
			return
		}
		l.fenced, l.holders = max(l.fenced, h.fence.Token), append(l.holders, h)
		var wg sync.WaitGroup
		wg.Go(func() { l.use(h, "f/0", true) })
		key := l.newestKey()
		wg.Go(func() { l.use(h, key, true) })
		l.use(h, "s/0", false)
		wg.Wait()
	})
	c.loop(1, 8*time.Second, l.dropOtherFence)
	c.loop(1, time.Second, l.writeAsFormerHolder)
	c.audits = append(c.audits, audit{l.readAll, l.check})
}

// newestKey returns a key that only two holders use, so that the first write of a key can be a former holder's.
func (l *locks) newestKey() string { return fmt.Sprint("f/", 1+len(l.holders)/2) }

// writeAsFormerHolder writes with a token that has been fenced off, if there is one.
func (l *locks) writeAsFormerHolder() {
	former := slices.DeleteFunc(slices.Clone(l.holders), func(h holder) bool { return h.fence.Token == l.fenced })
	if len(former) > 0 {
		l.write(pick(former[len(former)-1], pick(former...)), pick("f/0", l.newestKey()), true)
	}
}

func (l *locks) readAll() {
	for range 3 {
		l.writeAsFormerHolder()
	}
	for _, key := range []string{"f/0", l.newestKey(), "s/0"} {
		l.read[append(numbers(l.mustGet(key)), 0, 0)[1]] = true
	}
}

func (l *locks) check() {
	for value := range l.refused {
		if l.read[value] {
			l.failf("safety", "the write of %d was refused, but has taken effect", value)
		}
	}
}

func (l *locks) acquire(ctx context.Context, s storage, h *holder) error {
	session, err := s.CreateSession(ctx, backend.SessionOptions{
		TTL: 10 * time.Second, LockDelay: pick(backend.NoLockDelay, 100*ms), Behavior: pick(backend.BehaviorDelete, backend.BehaviorRelease),
	})
	if err != nil {
		return err
	}
	if e, _ := s.Get(ctx, "lock", backend.GetOptions{}); orEmpty(e).Session != "" && oneIn(2) {
		s.DestroySession(ctx, e.Session)
	}
	before := l.locked
	res, err := s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: "lock", Session: session.ID}})
	if err != nil {
		return err
	}
	*h = holder{session.ID, backend.Fence{Key: "lock", Token: res.Results[0].Entry.LockToken}}
	if h.fence.Token <= before {
		l.failf("safety", "the lock's token %d follows %d", h.fence.Token, before)
	}
	l.locked = max(l.locked, h.fence.Token)
	if l.unraised {
		return nil
	}
	return s.Fence(ctx, h.fence)
}

// use reads and writes a key. No write of an earlier holder may appear in the meantime.
func (l *locks) use(h holder, key string, byFence bool) {
	var seen []int
	wrote := false
	for range 10 {
		if time.Sleep(rand.N(300 * ms)); oneIn(2) {
			wrote = l.write(h, key, byFence) || wrote
		} else if e, ok := l.get(key); ok {
			now := append(numbers(e), 0, 0)[:2]
			if uint64(now[0]) < h.fence.Token && (wrote || seen != nil && !slices.Equal(seen, now)) {
				l.failf("safety", "holder %d saw %v at %s, and then %v; it has written the key: %v", h.fence.Token, seen, key, now, wrote)
			}
			seen, l.read[now[1]] = now, true
		}
	}
}

// write stores the holder's token and a unique number, guarded by the fence or by a check of the session.
func (l *locks) write(h holder, key string, byFence bool) bool {
	value, newest := l.unique(), l.fenced
	ops := []backend.TxnOp{
		{Verb: backend.VerbSet, Key: key, Value: encode(int(h.fence.Token), value), Fence: h.fence},
		pick(backend.TxnOp{Verb: backend.VerbSet, Key: key + "'"}, backend.TxnOp{Verb: backend.VerbGetTree, Key: "none/"}),
	}[:1+rand.N(2)]
	if !byFence {
		ops[0].Fence, newest = backend.Fence{}, l.locked
		ops = append(ops, backend.TxnOp{Verb: backend.VerbCheckSession, Key: "lock", Session: h.session})
	}
	how := "txn"
	if byFence {
		how = pick("txn", "txn", "put", "tx")
	}
	var refusal error
	name, outcome, err := l.call(fmt.Sprintf("write %s=%s by %s in %d operations", key, ops[0].Value, how, len(ops)), func(ctx context.Context, s storage) error {
		err := writeOps(ctx, s, ops, how)
		code := backend.CodeOf(err)
		cannotLand := code == backend.UnknownOutcome && newest > h.fence.Token // whatever its caller is told
		if code == backend.Fenced || code == backend.Conflict || cannotLand {
			refusal, err = err, nil
		}
		return err
	})
	succeeded := err == nil && refusal == nil
	if succeeded && newest > h.fence.Token {
		l.failf("safety", "%s has succeeded for a former holder", name)
	}
	if outcome == history.Aborted || refusal != nil {
		l.logf("     refused: %v", refusal)
		l.refused[value] = true
	}
	return succeeded
}

// writeOps sends operations as a "txn", as an interactive "tx", or only the first, a set, as a "put".
func writeOps(ctx context.Context, s storage, ops []backend.TxnOp, how string) error {
	switch how {
	case "txn":
		return errOf(s.Txn(ctx, ops))
	case "put":
		return errOf(s.Put(ctx, ops[0].Key, ops[0].Value, backend.PutOptions{Fence: ops[0].Fence}))
	}
	tx, err := s.Begin(ctx, backend.TxOptions{})
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	for _, op := range ops {
		switch op.Verb {
		case backend.VerbSet:
			err = tx.Put(ctx, op.Key, op.Value, backend.PutOptions{Fence: op.Fence})
		case backend.VerbDelete:
			err = tx.Delete(ctx, op.Key, backend.DeleteOptions{})
		default:
			_, err = tx.Get(ctx, op.Key)
		}
		if err != nil {
			return err
		}
	}
	return tx.Commit(ctx)
}

// dropOtherFence raises and drops the fence of another lock, which must not affect the first.
func (l *locks) dropOtherFence() {
	up := l.running()
	if len(up) == 0 {
		return
	}
	n, ctx := pick(up...).proc.node, within(5*time.Second)
	lock, err := n.Lock(ctx, backend.LockOptions{Key: "other", Own: backend.SessionOptions{TTL: 10 * time.Second, LockDelay: backend.NoLockDelay}})
	if err == nil {
		err = errors.Join(n.Fence(ctx, backend.FenceOf(lock)), lock.Unlock(within(time.Minute)), errOf(n.DropFence(ctx, "other")))
	}
	l.logf("call drop of a fence: %v", err)
}
