package watch

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// Read results determine the index, and whether anything has changed.
func TestWatchApplyReadResult(t *testing.T) {
	// some is a read of the keys whose stamps are not 0.
	some := func(stamps ...uint64) readResult {
		r := readResult{index: 1, stamps: map[uint64]uint64{}}
		for i, stamp := range stamps {
			if stamp != 0 {
				r.add(fmt.Sprint(i), stamp)
			}
		}
		return r
	}
	whole := func(stamps ...uint64) readResult {
		r := some(stamps...)
		r.whole = true
		return r
	}
	truncated := func(stamps ...uint64) readResult {
		r := whole(stamps...)
		r.stamps, r.truncated = map[uint64]uint64{}, true
		return r
	}
	x := &target{targetName: targetName{"p", true}}
	for _, step := range []struct {
		name    string
		r       readResult
		changed bool
		index   uint64
	}{
		{"first", whole(10, 20), true, 20},
		{"unchanged", whole(10, 20), false, 20},
		{"reported again", some(10), false, 20},
		{"newer", some(30), true, 30},
		{"below", some(30, 25), true, 30},
		{"a full read of the same", whole(30, 25), false, 30},
		{"below, in a full read", whole(30, 25, 27), true, 30},
		{"a key is missing from a full read", whole(30, 25), true, 30},
		{"newest tombstone collected", readResult{index: 1, stamps: map[uint64]uint64{hashOf("0"): 0}}, true, 25},
		{"all tombstones collected", whole(), true, 1},
		{"too many keys to track", truncated(30, 40), true, 40},
		{"too many keys, unchanged", truncated(30, 40), false, 40},
		{"too many keys, below", truncated(32, 40), true, 40},
		{"an untracked key", some(35), true, 40},
		{"the same key again", some(35), false, 40},
	} {
		require.Equal(t, step.changed, x.apply(&step.r), step.name)
		require.Equal(t, step.index, x.index, step.name)
	}
}

// A read of a prefix finishes under heavy writes, and sees every write that was acknowledged before it
// began.
func TestWatchUnderWriters(t *testing.T) {
	const (
		writers  = 48
		readings = 20
	)
	nodes := openRing(t, 3)
	stop := make(chan struct{})
	var writing sync.WaitGroup
	var written [2 * writers]atomic.Uint64 // the indexes that were acknowledged
	key := func(i int) string { return fmt.Sprint("busy/", i) }
	for w := range writers {
		writing.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				n, ctx := nodes[w%3], context.WithoutCancel(t.Context())
				if w%8 > 0 {
					res, err := n.Replica.Write(ctx, key(w), register.Change{Kind: register.Put})
					if err != nil {
						t.Error(err)
						return
					}
					written[w].Store(res.Index)
					continue
				}
				res, err := n.SetAll(ctx, "v", key(w), key(writers+w))
				if err != nil {
					t.Error(err)
					return
				}
				for _, r := range res {
					written[w+r.Op*writers].Store(r.Value.Index())
				}
			}
		})
	}
	defer writing.Wait()
	defer close(stop)
	for range readings {
		var before [len(written)]uint64
		for i := range written {
			before[i] = written[i].Load()
		}
		r := newPartialRead()
		for ended := false; !ended; {
			var err error
			ended, err = nodes[0].watch.readPrefixPage(ringtest.Within(t, ringtest.Timeout), "busy/", r)
			require.NoError(t, err)
		}
		for i, least := range before {
			if least > 0 {
				require.GreaterOrEqual(t, r.stamps[hashOf(key(i))], least, key(i))
				require.GreaterOrEqual(t, r.index, least)
			}
		}
	}
	_, err := ringtest.AwaitChange(ringtest.Within(t, ringtest.Timeout), nodes[1].watch, backend.WatchQuery{Prefix: "busy/", After: 1})
	require.NoError(t, err)
}

// A large prefix is read page by page, with a timeout for each page. Its watch wakes when one key changes.
func TestWatchOfManyKeys(t *testing.T) {
	const keys = 13_000 // several pages
	nodes := openRing(t, 1)
	n := nodes[0]
	n.Put(t, "m", "v")
	ringtest.CloneCell(t, []*core.Core{n.Core}, "m", keys)
	// An interrupted read resumes where it stopped.
	p := newPartialRead()
	ended, err := n.watch.readPrefixPage(ringtest.Within(t, ringtest.Timeout), "m", p)
	require.NoError(t, err)
	require.False(t, ended)
	after := p.after
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = n.watch.readPrefixPage(canceled, "m", p)
	require.Error(t, err)
	require.Equal(t, after, p.after)
	for !ended {
		ended, err = n.watch.readPrefixPage(ringtest.Within(t, ringtest.Timeout), "m", p)
		require.NoError(t, err)
		require.True(t, ended || p.after > after, "the read made no progress")
		after = p.after
	}
	require.Equal(t, keys+1, p.keys)

	ctx := ringtest.Within(t, ringtest.Timeout)
	index, err := n.watch.Watch(ctx, backend.WatchQuery{Prefix: "m"})
	require.NoError(t, err)
	woken := make(chan uint64, 1)
	go func() {
		got, _ := ringtest.AwaitChange(ctx, n.watch, backend.WatchQuery{Prefix: "m", After: index})
		woken <- got
	}()
	changed := n.Put(t, fmt.Sprintf("m/%07d", keys/2), "")
	require.Equal(t, changed, <-woken)
}
