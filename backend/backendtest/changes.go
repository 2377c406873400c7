package backendtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// shortWait is a wait that a case lets expire.
const shortWait = 50 * time.Millisecond

// A feed may report a key twice, or although it has not changed. The cases therefore require that certain
// keys are reported, and never that a key under the prefix is not.
var changesCases = []testCase{
	{"the first call of Changes returns a cursor and no keys", func(c *check) {
		c.feed(c.prefix)
		c.put("k", "v")
		for _, prefix := range []string{c.prefix, c.key("nothing/"), ""} {
			res := receive(c, "the first call returns without waiting", c.changesAsync(backend.ChangesQuery{Prefix: prefix, Wait: backend.MaxChangesWait}))
			require.NoError(c, res.err)
			require.Empty(c, res.Keys)
		}
	}},
	{"Changes reports each kind of change", func(c *check) {
		f := c.feed(c.prefix)
		for _, change := range []struct {
			name string
			do   func()
		}{
			{"create", func() { c.put("k", "v") }},
			{"put", func() { c.put("k", "w") }},
			{"put the same", func() { c.put("k", "w") }},
			{"conditional put", func() {
				_, err := c.putIf("k", "x", backend.IfIndex(c.get("k").ModifyIndex))
				require.NoError(c, err)
			}},
			{"delete", func() { c.delete("k") }},
			{"create again", func() { c.put("k", "v") }},
			{"pop", func() {
				_, err := c.b.Pop(c.ctx, c.key("k"))
				require.NoError(c, err)
			}},
		} {
			change.do()
			f.reports(change.name, "k")
		}
	}},
	{"Changes reports a key that came and went", func(c *check) {
		c.put("old", "v")
		f := c.feed(c.prefix)
		c.put("new", "v")
		c.delete("new")
		c.delete("old")
		c.put("old", "v")
		f.reports("changes that cancel out", "new", "old")
	}},
	{"the entries that come with changed keys are current", func(c *check) {
		c.put("deleted", "v")
		q := backend.ChangesQuery{Prefix: c.prefix, Cursor: c.feed(c.prefix).cursor}
		c.put("twice", "v")
		c.put("twice", "w")
		c.put("empty", "")
		c.delete("deleted")
		for _, q.Entries = range []bool{false, true} {
			res := receive(c, "Changes returns", c.changesAsync(q))
			require.NoError(c, res.err)
			for key, e := range res.Entries {
				require.True(c, q.Entries, "the query did not ask for entries")
				require.Contains(c, res.Keys, key)
				want, err := c.b.Get(c.ctx, key, backend.GetOptions{})
				require.NoError(c, err)
				require.Equal(c, want, e)
			}
		}
	}},
	{"Changes reports only the keys under its prefix, in order", func(c *check) {
		feeds := map[*feed][]string{
			c.feed(c.key("dir/")): {"dir/", "dir/a", "dir/sub/b", "dir/ü"},
			c.feed(c.key("dir")):  {"dir", "dir/", "dir/a", "dir/sub/b", "dir/ü", "dirt"},
			c.feed(""):            {"di", "dir", "dir/a", "other"},
		}
		for _, name := range []string{"other", "dir/ü", "dirt", "dir/a", "dir/sub/b", "dir/a", "dir/", "dir", "di"} {
			c.put(name, "v")
		}
		for f, names := range feeds {
			f.reports("puts", names...)
		}
	}},
	{"a cursor can be used again", func(c *check) {
		f := c.feed(c.prefix)
		first := *f
		c.put("a", "v")
		f.reports("the first put", "a")
		second := *f
		c.put("b", "v")
		f.reports("the second put", "b")
		second.reports("the second put, again", "b")
		first.reports("both puts, again", "a", "b")
	}},
	{"Changes waits for a change under its prefix", func(c *check) {
		c.put("dir/a", "v")
		f := c.feed(c.key("dir/"))
		for _, change := range []func(){func() { c.put("dir/a", "w") }, func() { c.delete("dir/a") }} {
			woken := f.awaitKey(c.ctx, c.key("dir/a"))
			c.put("other", "v")
			change()
			require.NoError(c, receive(c, "Changes notices the change", woken))
			f.drain()
		}
		c.put("dir/b", "v")
		require.NoError(c, receive(c, "Changes reports an earlier change without waiting", f.awaitKey(c.ctx, c.key("dir/b"))))
	}},
	{"Changes succeeds with no keys when its wait has passed", func(c *check) {
		f := c.feed(c.prefix)
		c.put("k", "v")
		f.drain()
		began := time.Now()
		ended := c.changesAsync(backend.ChangesQuery{Prefix: f.prefix, Cursor: f.cursor, Wait: shortWait})
		c.eventually("the wait ends", func() bool {
			if c.opts.Advance != nil {
				c.opts.Advance(shortWait)
			}
			return len(ended) > 0
		})
		res := <-ended
		require.NoError(c, res.err)
		if len(res.Keys) == 0 && !res.More && c.opts.Advance == nil {
			require.GreaterOrEqual(c, time.Since(began), shortWait/2, "the call did not wait")
		}
		f.cursor = res.Cursor
		c.put("later", "v")
		f.reports("a put after the wait", "later")
	}},
	{"an idle call of Changes succeeds at its deadline", func(c *check) {
		f := c.feed(c.prefix)
		f.drain()
		short, cancel := context.WithTimeout(c.ctx, idleDeadline)
		defer cancel()
		res, err := c.b.(backend.ChangeFeed).Changes(short, backend.ChangesQuery{Prefix: c.prefix, Cursor: f.cursor, Wait: time.Minute})
		require.NoError(c, err)
		require.Empty(c, res.Keys)
		require.False(c, res.More)
		require.Error(c, backend.CheckContext(short, ""), "Changes does not wait")
		f.cursor = res.Cursor
		c.put("later", "v")
		f.reports("a put after the deadline", "later")
	}},
	{"Changes blocks until its context ends", func(c *check) {
		f := c.feed(c.prefix)
		c.put("k", "v")
		f.drain()
		ctx, cancel := context.WithCancel(c.ctx)
		defer cancel()
		ended := f.awaitKey(ctx, "")
		require.False(c, c.poll(3*pollInterval, func() bool { return len(ended) > 0 }), "Changes does not wait")
		cancel()
		err := receive(c, "Changes ends when it is canceled", ended)
		c.fails(err, backend.Canceled, "")
		c.requireContextError(ctx, err)

		c.put("later", "v")
		_, err = f.next(ctx, 0)
		c.fails(err, backend.Canceled, "")
		f.reports("a put before a call that failed", "later")
	}},
	{"Changes rejects an invalid query", func(c *check) {
		cursor := c.feed(c.prefix).cursor
		middle, other := len(cursor)/2, backend.Cursor("A")
		if cursor[middle] == 'A' {
			other = "B"
		}
		for name, q := range map[string]backend.ChangesQuery{
			"a prefix with a leading slash": {Prefix: "/"},
			"a prefix that is not UTF-8":    {Prefix: "\xff"},
			"a negative wait":               {Prefix: c.prefix, Cursor: cursor, Wait: -time.Second},
			"a wait that is too long":       {Prefix: c.prefix, Wait: backend.MaxChangesWait + time.Second},
			"an invented cursor":            {Prefix: c.prefix, Cursor: "cursor"},
			"a cursor that is not text":     {Prefix: c.prefix, Cursor: "\xff\x00"},
			"a truncated cursor":            {Prefix: c.prefix, Cursor: cursor[:middle]},
			"an altered cursor":             {Prefix: c.prefix, Cursor: cursor[:middle] + other + cursor[middle+1:]},
			"an extended cursor":            {Prefix: c.prefix, Cursor: cursor + "AAAA"},
			"a cursor that is too long":     {Prefix: c.prefix, Cursor: backend.Cursor(strings.Repeat("A", backend.MaxCursorSize+1))},
			"a cursor of a shorter prefix":  {Prefix: c.key("dir/"), Cursor: cursor},
			"a cursor of a longer prefix":   {Cursor: cursor},
		} {
			_, err := c.b.(backend.ChangeFeed).Changes(c.ctx, q)
			require.Error(c, err, name)
			c.fails(fmt.Errorf("%s: %w", name, err), backend.Invalid, "")
		}
	}},
	{"Changes rejects the cursor of another store, and fails after Close", func(c *check) {
		b := c.open()
		defer func() { require.NoError(c, b.Close()) }()
		f := c.feedOf(b, c.prefix)

		// The new backend may be another client of the same store, which must accept the cursor.
		c.put("k", "v")
		shared, err := b.Get(c.ctx, c.key("k"), backend.GetOptions{})
		require.NoError(c, err)
		crossed := *f
		crossed.b = c.b
		if shared != nil {
			crossed.reports("a put through another client", "k")
		} else {
			_, err = crossed.next(c.ctx, 0)
			c.fails(err, backend.Invalid, "")
		}

		f.drain()
		ended := f.awaitKey(c.ctx, "")
		require.False(c, c.poll(3*pollInterval, func() bool { return len(ended) > 0 }), "Changes does not wait")
		require.NoError(c, b.Close())
		c.fails(receive(c, "Close ends a call that waits", ended), backend.Closed, "")
		_, err = b.(backend.ChangeFeed).Changes(c.ctx, backend.ChangesQuery{Prefix: c.prefix})
		c.fails(err, backend.Closed, "")
	}},
	{"a cache that follows Changes is never out of date", cacheFollowsChanges},
}

var changesTxnCases = []testCase{
	{"Changes reports each key of a transaction", func(c *check) {
		for _, name := range []string{"b", "d", "dir/1", "dir/2"} {
			c.put(name, "v")
		}
		f := c.feed(c.prefix)
		c.commit(c.set("a", "v"), c.op(backend.VerbDelete, "b"), c.op(backend.VerbDeleteTree, "dir/"))
		f.reports("a one-shot transaction", "a", "b", "dir/1", "dir/2")
		tx := c.begin(backend.TxOptions{})
		tx.put("c", "v")
		require.NoError(c, tx.Delete(c.ctx, c.key("d"), backend.DeleteOptions{}))
		f.drain() // Whatever this reports, it cannot have reported the commit.
		require.NoError(c, tx.Commit(c.ctx))
		f.reports("an interactive transaction", "c", "d")
	}},
}

// changesPageCases write thousands of keys, so they run after the cases that list or watch all keys.
var changesPageCases = []testCase{
	{"Changes reports more keys than fit in one result", func(c *check) {
		f := c.feed(c.prefix)
		keys := c.numbered("", backend.MaxChangedKeys+1)
		for batch := range slices.Chunk(keys, backend.MaxTxnOps) {
			ops := make([]backend.TxnOp, len(batch))
			for i, key := range batch {
				ops[i] = backend.TxnOp{Verb: backend.VerbSet, Key: key}
			}
			c.commit(ops...)
		}
		reported := f.drain()
		require.Empty(c, slices.DeleteFunc(keys, func(key string) bool { return reported[key] }), "keys that were not reported")
	}},
}

var changesLockVerbCases = []testCase{
	{"Changes reports a key that is locked and released", func(c *check) {
		releases := c.session(backend.SessionOptions{LockDelay: backend.NoLockDelay}).ID
		deletes := c.session(backend.SessionOptions{Behavior: backend.BehaviorDelete}).ID
		f := c.feed(c.prefix)
		c.commit(c.lockOp("unlocked", releases), c.lockOp("released", releases), c.lockOp("deleted", deletes))
		f.reports("lock", "unlocked", "released", "deleted")
		c.commit(c.unlockOp("unlocked", releases))
		f.reports("unlock", "unlocked")

		// A backend may release the keys of a session some time after the session has ended.
		for name, session := range map[string]string{"released": releases, "deleted": deletes} {
			c.destroy(session)
			c.eventually("Changes reports the key of a destroyed session", func() bool { return f.drain()[c.key(name)] })
		}
	}},
}

var changesExpireCases = []testCase{
	{"Changes reports a key that expires", func(c *check) {
		f := c.feed(c.prefix)
		c.putFor("k", "v", ttl)
		// The key is read after each report, as a cache would do.
		cached := true
		refresh := func() bool {
			if f.drain()[c.key("k")] {
				e, err := c.b.Get(c.ctx, c.key("k"), backend.GetOptions{})
				require.NoError(c, err)
				cached = e != nil
			}
			return !cached
		}
		refresh()
		c.elapse(ttl)
		c.due("Changes reports the key once it is gone", refresh)
	}},
}

// cacheFollowsChanges keeps a copy of some keys while writers change them. After each complete result, the
// copy of a key must be no older than the last write that was acknowledged before the call.
func cacheFollowsChanges(c *check) {
	const keys, rounds = 4, 40
	names := c.numbered("", keys)
	f := c.feed(c.prefix)
	var acked [keys]atomic.Int64 // The last round that each key's writer has finished.
	var writing atomic.Int64
	writing.Store(keys)
	// A writer deletes its key in some rounds, and stores the number of the round in the others.
	var deletes [keys][rounds + 1]bool
	rng := rand.New(rand.NewPCG(5, 5))
	for k := range keys {
		deletes[k][0] = true
		for round := 1; round <= rounds; round++ {
			deletes[k][round] = rng.IntN(3) == 0
		}
	}
	write := func(k int) (err error) {
		defer writing.Add(-1)
		for round := 1; round <= rounds && err == nil; round++ {
			if deletes[k][round] {
				err = c.b.Delete(c.ctx, names[k], backend.DeleteOptions{})
			} else {
				_, err = c.b.Put(c.ctx, names[k], []byte{byte(round)}, backend.PutOptions{})
			}
			if err == nil {
				acked[k].Store(int64(round))
			}
		}
		return err
	}
	cache := map[string]*backend.Entry{}
	refresh := func() (complete bool, err error) {
		var before [keys]int64
		for k := range keys {
			before[k] = acked[k].Load()
		}
		res, err := f.next(c.ctx, 0)
		if err != nil {
			return false, ignore(err, backend.NotReady)
		}
		for _, key := range res.Keys {
			if cache[key], err = c.b.Get(c.ctx, key, backend.GetOptions{}); err != nil {
				return false, err
			}
		}
		for k := 0; k < keys && !res.More; k++ {
			newest := min(acked[k].Load()+1, rounds) // A read may find a write that is still in progress.
			e := cache[names[k]]
			if e == nil && !slices.Contains(deletes[k][before[k]:newest+1], true) || e != nil && int64(e.Value[0]) < before[k] {
				return false, fmt.Errorf("round %d of %q was acknowledged before a complete call, but the cache holds %+v", before[k], names[k], e)
			}
		}
		return !res.More, nil
	}
	c.parallel(keys+1, func(w int) error {
		if w < keys {
			return write(w)
		}
		for {
			last := writing.Load() == 0
			if complete, err := refresh(); err != nil || complete && last {
				return err
			}
		}
	})
}
