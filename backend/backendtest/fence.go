package backendtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

var fenceCases = []testCase{
	{"the holder of a lock writes with its fence", func(c *check) {
		l, fence := c.lockAndFence("lock")
		defer c.unlock(l)
		for _, w := range c.fencedWrites(c.key("k"), fence) {
			require.NoError(c, w.do(), w.name)
		}
		require.NoError(c, c.fence(fence), "the holder may call Fence again")
	}},
	{"a write with an outdated fence changes nothing", func(c *check) {
		first, old := c.lockAndFence("lock")
		c.unlock(first)
		second, fence := c.lockAndFence("lock")
		defer c.unlock(second)
		require.Greater(c, fence.Token, old.Token)
		index := c.put("k", "v")
		for _, w := range c.fencedWrites(c.key("k"), old) {
			c.fails(w.do(), backend.Fenced, c.key("k"))
			require.Equal(c, index, c.get("k").ModifyIndex, w.name)
		}
		for _, w := range c.fencedWrites(c.key("none"), old) {
			c.fails(w.do(), backend.Fenced, "")
			c.missing("none")
		}
		set := c.set("k", "wrong")
		set.Fence = old
		_, err := c.txn(c.set("other", "wrong"), set)
		c.opsFail(err, failedOp{1, backend.Fenced, "k"})
		c.missing("other")
		for _, w := range c.fencedWrites(c.key("k"), fence) {
			require.NoError(c, w.do(), w.name)
		}
	}},
	{"a fence that nobody has raised holds as long as its lock", func(c *check) {
		first := c.lock("lock", backend.LockOptions{})
		old := backend.FenceOf(first)
		for _, w := range c.fencedWrites(c.key("k"), old) {
			require.NoError(c, w.do(), w.name)
		}
		index, err := c.b.Put(c.ctx, c.key("k"), nil, backend.PutOptions{Fence: old, If: backend.IfAbsent(), Flags: 7})
		require.NoError(c, err)
		require.Equal(c, []uint64{index, 7}, []uint64{c.get("k").ModifyIndex, c.get("k").Flags})
		_, err = c.b.Put(c.ctx, c.key("k"), nil, backend.PutOptions{Fence: old, If: backend.IfAbsent()})
		c.fails(err, backend.Conflict, c.key("k"))
		c.fails(c.b.Delete(c.ctx, c.key("k"), backend.DeleteOptions{Fence: old, If: backend.IfIndex(index + 1)}), backend.Conflict, c.key("k"))

		tx := c.begin(backend.TxOptions{})
		require.NoError(c, tx.Put(c.ctx, c.key("k"), []byte("wrong"), backend.PutOptions{Fence: old}))
		c.unlock(first)
		c.fails(tx.Commit(c.ctx), backend.Fenced, "")
		c.requireFenced(old)
		second := c.lock("lock", backend.LockOptions{})
		c.requireFenced(old)
		require.NoError(c, c.b.(backend.Sessions).DestroySession(c.ctx, second.Session()))
		c.requireFenced(backend.FenceOf(second))
		if admin, ok := c.fenceAdmin(); ok {
			require.Empty(c, c.fences(admin), "such fences count toward no limit")
		}
	}},
	{"the next holder supersedes a raised fence", func(c *check) {
		first, old := c.lockAndFence("lock")
		c.unlock(first)
		second := c.lock("lock", backend.LockOptions{})
		c.requireFenced(old)
		_, err := c.b.Put(c.ctx, c.key("k"), nil, backend.PutOptions{Fence: backend.FenceOf(second)})
		require.NoError(c, err)
		c.unlock(second)
		c.requireFenced(backend.FenceOf(second)) // Its own fence is still not raised.
	}},
	{"a handover in one transaction supersedes a raised fence", func(c *check) {
		first, second := c.session(backend.SessionOptions{}).ID, c.session(backend.SessionOptions{}).ID
		acquire := func(ops ...backend.TxnOp) backend.Fence {
			res, err := c.b.(backend.Transactional).Txn(c.ctx, ops)
			require.NoError(c, err)
			return backend.Fence{Key: c.key("lock"), Token: res.Results[len(ops)-1].Entry.LockToken}
		}
		old := acquire(backend.TxnOp{Verb: backend.VerbLock, Key: c.key("lock"), Session: first})
		require.NoError(c, c.fence(old))
		acquire(backend.TxnOp{Verb: backend.VerbUnlock, Key: c.key("lock"), Session: first}, backend.TxnOp{Verb: backend.VerbLock, Key: c.key("lock"), Session: second})
		c.requireFenced(old)
	}},
	{"a transaction begun under an older fence cannot commit", func(c *check) {
		first, old := c.lockAndFence("lock")
		tx := c.begin(backend.TxOptions{})
		again := c.begin(backend.TxOptions{})
		for _, tx := range []interactive{tx, again} {
			require.NoError(c, tx.Put(c.ctx, c.key("k"), []byte("wrong"), backend.PutOptions{Fence: old}))
		}
		c.unlock(first)
		second, fence := c.lockAndFence("lock")
		defer c.unlock(second)
		c.fails(tx.Commit(c.ctx), backend.Fenced, "")
		// Overwriting the fenced write does not remove the transaction's dependence on its fence.
		require.NoError(c, again.Put(c.ctx, c.key("k"), []byte("wrong"), backend.PutOptions{}))
		require.NoError(c, again.Put(c.ctx, c.key("k"), []byte("wrong"), backend.PutOptions{Fence: fence}))
		c.fails(again.Commit(c.ctx), backend.Fenced, "")
		c.missing("k")
	}},
	{"writes without a fence, or with the fence of another lock, are unaffected", func(c *check) {
		first, old := c.lockAndFence("lock")
		c.unlock(first)
		other, its := c.lockAndFence("other")
		defer c.unlock(other)
		second, _ := c.lockAndFence("lock")
		defer c.unlock(second)
		for _, fence := range []backend.Fence{{}, its} {
			for _, w := range c.fencedWrites(c.key("k"), fence) {
				require.NoError(c, w.do(), w.name)
			}
		}
		_, err := c.b.Put(c.ctx, c.key("k"), nil, backend.PutOptions{Fence: old})
		c.fails(err, backend.Fenced, c.key("k"))
	}},
	{"only the current holder can fence", func(c *check) {
		first := c.lock("lock", backend.LockOptions{})
		stale := backend.FenceOf(first)
		c.unlock(first)
		c.fails(c.fence(stale), backend.LockLost, c.key("lock"))
		second := c.lock("lock", backend.LockOptions{})
		c.fails(c.fence(stale), backend.LockLost, c.key("lock"))
		c.fails(c.fence(backend.Fence{Key: c.key("lock"), Token: second.Token() + 1}), backend.LockLost, c.key("lock"))
		require.NoError(c, c.fence(backend.FenceOf(second)))
		c.fails(c.fence(stale), backend.Fenced, c.key("lock"))
		c.unlock(second)
		c.fails(c.fence(backend.FenceOf(second)), backend.LockLost, c.key("lock"))
		c.fails(c.fence(backend.Fence{Key: c.key("none"), Token: 1}), backend.LockLost, c.key("none"))

		third := c.lock("lock", backend.LockOptions{})
		require.NoError(c, c.b.Delete(c.ctx, c.key("lock"), backend.DeleteOptions{}))
		c.fails(c.fence(backend.FenceOf(third)), backend.LockLost, c.key("lock"))
		c.requireFenced(backend.FenceOf(third)) // It would not be if the refused call had raised it.
	}},
	{"a fence outlives the key of its lock", func(c *check) {
		first, old := c.lockAndFence("lock")
		c.unlock(first)
		second, fence := c.lockAndFence("lock")
		c.delete("lock")
		c.requireLost(second)
		_, err := c.b.Put(c.ctx, c.key("k"), nil, backend.PutOptions{Fence: old})
		c.fails(err, backend.Fenced, c.key("k"))
		third, newest := c.lockAndFence("lock")
		defer c.unlock(third)
		require.Greater(c, newest.Token, fence.Token)
		_, err = c.b.Put(c.ctx, c.key("k"), nil, backend.PutOptions{Fence: fence})
		c.fails(err, backend.Fenced, c.key("k"))
	}},
	{"a fence lasts until it is dropped", func(c *check) {
		first, old := c.lockAndFence("lock")
		c.unlock(first)
		second, fence := c.lockAndFence("lock")
		admin, drops := c.fenceAdmin()
		if drops {
			require.Equal(c, []backend.FenceInfo{{Key: fence.Key, Token: fence.Token, Held: true}}, c.fences(admin))
			_, err := admin.DropFence(c.ctx, fence.Key)
			c.fails(err, backend.Conflict, fence.Key)
		}
		c.unlock(second)
		_, err := c.b.Put(c.ctx, c.key("k"), nil, backend.PutOptions{Fence: old})
		c.fails(err, backend.Fenced, c.key("k"))
		if drops {
			c.checkDropFence(admin, fence, old)
		}
	}},
	{"a malformed fence is invalid", func(c *check) {
		for _, fence := range []backend.Fence{{Token: 1}, {Key: c.key("lock")}, {Key: "/lock", Token: 1}} {
			c.fails(c.fence(fence), backend.Invalid, "")
			for _, w := range c.fencedWrites(c.key("k"), fence) {
				c.fails(w.do(), backend.Invalid, "")
			}
		}
		c.fails(c.fence(backend.Fence{}), backend.Invalid, "")
		c.missing("k")
	}},
	{"a token that no lock can have is invalid", func(c *check) {
		for _, token := range []uint64{1 << 53, 1798332549843571931, math.MaxUint64} {
			fence := backend.Fence{Key: c.key("lock"), Token: token}
			c.fails(c.fence(fence), backend.Invalid, "")
			for _, w := range c.fencedWrites(c.key("k"), fence) {
				c.fails(w.do(), backend.Invalid, "")
			}
		}
		c.missing("k")
		_, err := c.b.Put(c.ctx, c.key("k"), []byte("v"), backend.PutOptions{Fence: backend.Fence{Key: c.key("lock"), Token: 1<<53 - 1}})
		c.fails(err, backend.Fenced, c.key("k")) // The largest token is valid, but holds no lock.
	}},
	{"no write of an old holder happens once Fence has returned", func(c *check) {
		const olds, rounds = 4, 5
		for round := range rounds {
			first, old := c.lockAndFence("lock")
			stop, cancel := context.WithCancel(c.ctx)
			var fenced atomic.Bool
			began := make(chan struct{}, olds)
			ended := make(chan error, olds)
			for w := range olds {
				go func() {
					ended <- c.writeUntilFenced(stop, c.key(fmt.Sprint("k", w)), old, &fenced, func() { began <- struct{}{} })
				}()
			}
			for range olds {
				receive(c, "the old holder writes", began)
			}
			c.unlock(first)
			second, _ := c.lockAndFence("lock")
			fenced.Store(true)
			left := c.list(backend.ListQuery{Prefix: "k", Values: true}).Items
			for range olds {
				require.NoError(c, receive(c, "the old holder is fenced", ended))
			}
			cancel()
			require.Equal(c, left, c.list(backend.ListQuery{Prefix: "k", Values: true}).Items, "round %d: a write of the old holder surfaced", round)
			c.unlock(second)
		}
	}},
}

// writeUntilFenced writes with an old fence until a write is rejected, and calls began after the first
// write. A write that starts after fenced is set must fail.
func (c *check) writeUntilFenced(ctx context.Context, key string, old backend.Fence, fenced *atomic.Bool, began func()) error {
	for i := 0; ; i++ {
		late := fenced.Load()
		_, err := c.b.Put(ctx, key, []byte(fmt.Sprint(i)), backend.PutOptions{Fence: old})
		switch {
		case backend.CodeOf(err) == backend.Fenced:
			if i == 0 {
				began()
			}
			return nil
		case err != nil:
			return err
		case late:
			return fmt.Errorf("write %d of %q by the old holder began after Fence had returned, and succeeded", i, key)
		case i == 0:
			began()
		}
	}
}

// requireFenced requires that every kind of write with a fence is rejected, and changes nothing.
func (c *check) requireFenced(fence backend.Fence) {
	c.Helper()
	index := c.put("k", "kept")
	for _, w := range c.fencedWrites(c.key("k"), fence) {
		c.fails(w.do(), backend.Fenced, "")
		require.Equal(c, index, c.get("k").ModifyIndex, w.name)
	}
	_, err := c.txn(backend.TxnOp{Verb: backend.VerbGet, Key: c.key("k"), Fence: fence})
	c.fails(err, backend.Fenced, "")
}

// lockAndFence acquires a lock and fences off its former holders.
func (c *check) lockAndFence(name string) (backend.Lock, backend.Fence) {
	c.Helper()
	l := c.lock(name, backend.LockOptions{})
	fence := backend.FenceOf(l)
	require.Equal(c, backend.Fence{Key: l.Key(), Token: l.Token()}, fence)
	require.NoError(c, c.fence(fence))
	return l, fence
}

// fences returns the fences of this case's locks.
func (c *check) fences(admin backend.FenceAdmin) []backend.FenceInfo {
	c.Helper()
	all, err := admin.Fences(c.ctx)
	require.NoError(c, err)
	return slices.DeleteFunc(all, func(f backend.FenceInfo) bool { return !strings.HasPrefix(f.Key, c.prefix) })
}

// fenceAdmin returns the backend as a FenceAdmin, if it is one. A client has the methods even if its plugin has not.
func (c *check) fenceAdmin() (backend.FenceAdmin, bool) {
	admin, ok := c.b.(backend.FenceAdmin)
	if !ok {
		return nil, false
	}
	_, err := admin.Fences(c.ctx)
	return admin, !errors.Is(err, errors.ErrUnsupported)
}

// checkDropFence tests dropping the fence of a free lock. That fence has made old outdated.
func (c *check) checkDropFence(admin backend.FenceAdmin, fence, old backend.Fence) {
	require.Equal(c, []backend.FenceInfo{{Key: fence.Key, Token: fence.Token}}, c.fences(admin))
	for _, want := range []bool{true, false} {
		dropped, err := admin.DropFence(c.ctx, fence.Key)
		require.NoError(c, err)
		require.Equal(c, want, dropped)
		require.Empty(c, c.fences(admin))
	}
	_, err := admin.DropFence(c.ctx, "")
	c.fails(err, backend.Invalid, "")
	c.requireFenced(old)
	c.requireFenced(fence)

	next, _ := c.lockAndFence("lock")
	defer c.unlock(next)
	_, err = c.b.Put(c.ctx, c.key("k"), nil, backend.PutOptions{Fence: fence})
	c.fails(err, backend.Fenced, c.key("k"))
}

func (c *check) fence(f backend.Fence) error { return c.b.(backend.Fencer).Fence(c.ctx, f) }

func (c *check) unlock(l backend.Lock) {
	c.Helper()
	require.NoError(c, l.Unlock(c.ctx))
}

// A write is one way of changing a key.
type write struct {
	name string
	do   func() error
}

// fencedWrites returns every kind of write of key that can carry a fence. The last one deletes the key.
func (c *check) fencedWrites(key string, fence backend.Fence) []write {
	value := []byte("v")
	txn := func(verb backend.Verb) func() error {
		return func() error {
			_, err := c.txn(backend.TxnOp{Verb: verb, Key: key, Value: value, Fence: fence}.WithoutUnused())
			return err
		}
	}
	tx := func(do func(tx interactive) error) func() error {
		return func() error {
			tx := c.begin(backend.TxOptions{})
			if err := do(tx); err != nil {
				_ = tx.Rollback(c.ctx)
				return err
			}
			return tx.Commit(c.ctx)
		}
	}
	return []write{
		{"Put", func() error {
			_, err := c.b.Put(c.ctx, key, value, backend.PutOptions{Fence: fence})
			return err
		}},
		{"set", txn(backend.VerbSet)},
		{"Put in a transaction", tx(func(tx interactive) error { return tx.Put(c.ctx, key, value, backend.PutOptions{Fence: fence}) })},
		{"Delete in a transaction", tx(func(tx interactive) error { return tx.Delete(c.ctx, key, backend.DeleteOptions{Fence: fence}) })},
		{"delete", txn(backend.VerbDelete)},
		{"Delete", func() error { return c.b.Delete(c.ctx, key, backend.DeleteOptions{Fence: fence}) }},
	}
}
