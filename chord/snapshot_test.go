package chord

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// startSnapshotWorkload transfers amounts between accounts and increments pairs of counters in order. The
// stop function returns the number of successful changes.
func startSnapshotWorkload(t *testing.T, nodes []*Node, accounts int) (stop func() int64) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var done atomic.Int64
	for w := range 6 {
		node := nodes[w%len(nodes)]
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				a, b := fmt.Sprintf("account/%03d", (i*7+w)%accounts), fmt.Sprintf("account/%03d", (i*11+3*w+1)%accounts)
				if a == b {
					continue
				}
				tx, err := node.Begin(ctx, backend.TxOptions{})
				if err != nil {
					continue
				}
				one, err1 := tx.Get(ctx, a)
				other, err2 := tx.Get(ctx, b)
				if err1 != nil || err2 != nil {
					_ = tx.Rollback(ctx)
					continue
				}
				if tx.Put(ctx, a, encodeInt(decodeInt(one)-1), backend.PutOptions{}) == nil && tx.Put(ctx, b, encodeInt(decodeInt(other)+1), backend.PutOptions{}) == nil && tx.Commit(ctx) == nil {
					done.Add(1)
				}
			}
		})
		wg.Go(func() { // the second counter is never ahead of the first
			for i := int64(1); ctx.Err() == nil; i++ {
				for _, key := range []string{"first", "second"} {
					for ctx.Err() == nil {
						if _, err := node.Put(ctx, fmt.Sprintf("%s/%d", key, w), encodeInt(i), backend.PutOptions{}); err == nil {
							done.Add(1)
							break
						}
					}
				}
			}
		})
	}
	return func() int64 {
		cancel()
		wg.Wait()
		return done.Load()
	}
}

func encodeInt(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

func decodeInt(e *backend.Entry) int64 { return int64(binary.BigEndian.Uint64(e.Value)) }

// TestReadInstant takes snapshots under continuous writes and checks that each one is a consistent cut.
func TestReadInstant(t *testing.T) {
	t.Parallel()
	const accounts, each = 40, 1000
	nodes := openRing(t, 4)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	for i := range accounts {
		_, err := nodes[0].Put(within(t, testTimeout), fmt.Sprintf("account/%03d", i), encodeInt(each), backend.PutOptions{})
		require.NoError(t, err)
	}
	stop := startSnapshotWorkload(t, []*Node{nodes[0], nodes[1], client}, accounts)
	checkSnapshot := func(from *Node) {
		t.Helper()
		began := time.Now()
		require.NoError(t, from.ReadInstant(within(t, testTimeout), func(at ringadmin.Instance) error {
			require.WithinRange(t, at.At(), began, time.Now())
			for range 2 { // a second pass must be consistent too
				sum, found, pairs := int64(0), 0, map[string]int64{}
				err := at.Each("", true, func(e *ringadmin.InstantEntry) error {
					require.Len(t, e.Value, e.Size)
					if len(e.Key) > 8 && e.Key[:8] == "account/" {
						sum, found = sum+decodeInt(&e.Entry), found+1
					} else {
						pairs[e.Key] = decodeInt(&e.Entry)
					}
					return nil
				})
				if err != nil {
					return err
				}
				require.Equal(t, accounts, found)
				require.EqualValues(t, accounts*each, sum)
				for w := range 6 {
					first, second := pairs[fmt.Sprint("first/", w)], pairs[fmt.Sprint("second/", w)]
					require.Contains(t, []int64{0, 1}, first-second, "%v", pairs)
				}
			}
			return nil
		}))
	}
	snapshots := 12
	if testing.Short() {
		snapshots = 4
	}
	for i := range snapshots {
		checkSnapshot([]*Node{nodes[i%4], client}[i%2])
	}
	require.NoError(t, nodes[3].Close())
	for range 4 {
		checkSnapshot(client)
	}
	t.Logf("%d concurrent changes", stop())
}

// TestSnapshotShowsLockHolders checks that a snapshot reports the session that holds each key, and whether
// the key is deleted when that session ends.
func TestSnapshotShowsLockHolders(t *testing.T) { ringtest.Virtual(t, testSnapshotShowsLockHolders) }

func testSnapshotShowsLockHolders(t *testing.T) {
	nodes := openRing(t, 3)
	ctx, held := within(t, testTimeout), map[string]string{}
	for _, behavior := range []backend.Behavior{backend.BehaviorRelease, backend.BehaviorDelete} {
		s, err := nodes[0].CreateSession(ctx, backend.SessionOptions{Behavior: behavior})
		require.NoError(t, err)
		_, err = nodes[0].Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: "held/" + string(behavior), Value: []byte("v"), Session: s.ID}})
		require.NoError(t, err)
		held["held/"+string(behavior)] = s.ID
	}
	put(t, nodes[0], "deleted", "v")
	require.NoError(t, nodes[0].Delete(ctx, "deleted", backend.DeleteOptions{}))
	require.NoError(t, nodes[1].ReadInstant(ctx, func(at ringadmin.Instance) error {
		keys := map[string]bool{}
		err := at.Each("", false, func(e *ringadmin.InstantEntry) error {
			require.Nil(t, e.Value)
			require.Equal(t, 1, e.Size)
			require.Equal(t, held[e.Key], e.Session)
			keys[e.Key] = e.Fleeting
			return nil
		})
		require.Equal(t, map[string]bool{"held/release": false, "held/delete": true}, keys)
		return err
	}))
}

// TestListStream checks that ListStream returns the same items and indexes as List.
func TestListStream(t *testing.T) { ringtest.Virtual(t, testListStream) }

func testListStream(t *testing.T) {
	nodes := openRing(t, 4)
	ctx := within(t, testTimeout)
	for i := range 40 {
		put(t, nodes[i%4], fmt.Sprint("p/", i), strings.Repeat("v", i))
	}
	put(t, nodes[0], "q", "outside the prefix")
	s, err := nodes[0].CreateSession(ctx, backend.SessionOptions{})
	require.NoError(t, err)
	for _, op := range []backend.TxnOp{{Verb: backend.VerbLock, Key: "p/1"}, {Verb: backend.VerbLock, Key: "p/2"}, {Verb: backend.VerbUnlock, Key: "p/2"}} {
		op.Session = s.ID
		_, err = nodes[0].Txn(ctx, []backend.TxnOp{op})
		require.NoError(t, err)
	}
	require.NoError(t, nodes[0].Delete(ctx, "p/3", backend.DeleteOptions{}))
	for _, values := range []bool{false, true} {
		want, err := nodes[1].List(ctx, backend.ListQuery{Prefix: "p/", Values: values})
		require.NoError(t, err)
		require.Len(t, want.Items, 39)
		got := &backend.ListResult{}
		for err = backend.ErrNotReady; backend.CodeOf(err) == backend.NotReady && ctx.Err() == nil; {
			err = nodes[1].ListStream(ctx, "p/", values, func(walk extension.ListWalk) error {
				got.Items = nil
				met, err := walk(func(it *backend.ListItem) error {
					got.Items = append(got.Items, *it)
					return nil
				})
				got.Index = met.Index
				return err
			})
		}
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// TestSnapshotOfHotKeys runs with one member down, so the two remaining views of a hot key usually differ,
// and the key's lineage advances long before a slow consumer reads it. Every snapshot must succeed. Each
// value must lie between the last write acknowledged before the snapshot and the last write started.
func TestSnapshotOfHotKeys(t *testing.T) {
	t.Parallel()
	nodes := openRing(t, 3)
	require.NoError(t, nodes[2].Close())
	const keys = 6
	var started, acknowledged [keys]atomic.Int64
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for k := range keys {
		writers.Go(func() {
			for ctx.Err() == nil {
				i := started[k].Add(1)
				if _, err := nodes[k%2].Put(ctx, fmt.Sprint("hot/", k), encodeInt(i), backend.PutOptions{}); err == nil {
					acknowledged[k].Store(i)
				}
			}
		})
	}
	counts := func(of *[keys]atomic.Int64) (now [keys]int64) {
		for k := range of {
			now[k] = of[k].Load()
		}
		return now
	}
	awaitWrites := func(n int64) {
		for k, from := range counts(&acknowledged) {
			eventually(t, func() bool { return acknowledged[k].Load() >= from+n }, "key %d is written", k)
		}
	}
	awaitWrites(1)
	for range 8 {
		lower := counts(&acknowledged)
		require.NoError(t, nodes[0].ReadInstant(within(t, testTimeout), func(at ringadmin.Instance) error {
			upper := counts(&started)
			awaitWrites(20) // more than a lineage holds
			k := 0
			err := at.Each("hot/", true, func(e *ringadmin.InstantEntry) error {
				require.GreaterOrEqual(t, decodeInt(&e.Entry), lower[k], e.Key)
				require.LessOrEqual(t, decodeInt(&e.Entry), upper[k], e.Key)
				k++
				return nil
			})
			require.NoError(t, err)
			require.Equal(t, keys, k)
			return nil
		}))
	}
}

// TestNoSnapshotDuringRestore checks that a snapshot or streamed listing that retries during a restore
// fails instead of returning partially restored data.
func TestNoSnapshotDuringRestore(t *testing.T) { ringtest.Virtual(t, testNoSnapshotDuringRestore) }

func testNoSnapshotDuringRestore(t *testing.T) {
	n, ctx := openRing(t, 1)[0], within(t, testTimeout)
	_, err := n.Restore(ctx, ringadmin.RestoreOptions{}, func(take func(*backend.Entry) error) error {
		if err := take(&backend.Entry{Key: "first", Value: []byte("v")}); err != nil {
			return err
		}
		// An Instance checks for a restore once and then calls these Node methods on each attempt.
		require.ErrorIs(t, n.ReadInstant(ctx, func(ringadmin.Instance) error { return nil }), backend.ErrNotReady)
		require.ErrorIs(t, n.ListStream(ctx, "", false, func(extension.ListWalk) error { return nil }), backend.ErrNotReady)
		return take(&backend.Entry{Key: "second", Value: []byte("v")})
	})
	require.NoError(t, err)
	require.NoError(t, n.ReadInstant(ctx, func(ringadmin.Instance) error { return nil }))
}

// TestSnapshotIncludesRecordsAtCut checks that a snapshot's records come from the same consistent cut as
// its keys.
func TestSnapshotIncludesRecordsAtCut(t *testing.T) {
	ringtest.Virtual(t, testSnapshotIncludesRecordsAtCut)
}

func testSnapshotIncludesRecordsAtCut(t *testing.T) {
	n, ctx := openRing(t, 3)[0], within(t, 3*testTimeout)
	set := func(value string) {
		require.NoError(t, n.ChangeRecords(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: "a", Value: []byte(value)}, {Verb: backend.VerbSet, Key: "b", Value: []byte(value)}}))
	}
	set("before")
	require.NoError(t, n.ReadInstant(ctx, func(at ringadmin.Instance) error {
		set("after")
		page, err := at.(interface {
			Records() (*backend.ListResult, error)
		}).Records()
		require.NoError(t, err)
		got := map[string]string{}
		for _, it := range page.Items {
			got[it.Name] = string(it.Entry.Value)
		}
		require.Equal(t, map[string]string{"a": "before", "b": "before"}, got)
		return nil
	}))
}
