package feed

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A late answer can cause a key to be reported again, so the test allows for a few.
func TestPutIsUsuallyReportedOnce(t *testing.T) {
	for _, members := range []int{3, 7} {
		nodes := openRing(t, members)
		f, keys := follow(t, nodes[0], ""), ringtest.Keys("k", 100)
		var reported []string
		for i, key := range keys {
			next := f.await(t)
			nodes[i%members].Put(t, key, "v")
			for reported = append(reported, next()...); !slices.Contains(reported, key); {
				reported = append(reported, f.await(t)()...)
			}
		}
		t.Logf("%d members: %d reports", members, len(reported))
		require.Less(t, len(reported), len(keys)*3/2, "%d members", members)
	}
}

func TestWriteWakesOnlyCallsInScope(t *testing.T) {
	const calls = 200
	nodes := openRing(t, 3)
	var waiting []func() []string
	for i := range calls {
		waiting = append(waiting, follow(t, nodes[0], fmt.Sprint(i, "/")).await(t))
	}
	nodes[0].awaitWaiters(t, calls, 3)
	before := nodes[0].requests.Load()
	nodes[1].Fill(t, ringtest.Keys("other/", 500))
	nodes[1].Put(t, "0/k", "v")
	require.Equal(t, []string{"0/k"}, waiting[0]())
	require.Less(t, nodes[0].requests.Load()-before, int64(calls/4))

	for i := 1; i < calls; i++ {
		nodes[2].Put(t, fmt.Sprint(i, "/k"), "v")
		require.Equal(t, []string{fmt.Sprint(i, "/k")}, waiting[i]())
	}
}

func TestQuietCursorMovesOnWithoutRequests(t *testing.T) {
	nodes := openRing(t, 1)
	n := nodes[0]
	n.Put(t, "other", "v")
	r := n.feed.NewReader("quiet/", false)
	_, err := r.Next(t.Context())
	require.NoError(t, err)
	r.Notify(func() { t.Error("the reader was woken") })
	n.awaitWaiters(t, 1, 1)

	before, self := n.requests.Load(), n.Core.ID.Node()
	ringtest.CloneCell(t, cores(nodes), "other", 3*tailPage)
	end := n.Core.Store.LogEnd().Number
	ringtest.Eventually(t, func() bool {
		n.feed.tails.mu.Lock()
		defer n.feed.tails.mu.Unlock()
		return n.feed.tails.waiters.tails[self].at.Number > end-tailPage
	}, "the tail passes the other keys")
	r.Stop()
	require.Greater(t, r.cursor.Positions()[self].Number, end-tailPage)
	require.Equal(t, before, n.requests.Load())
}

func TestCallWaitsQuietlyWhileMemberIsDown(t *testing.T) {
	t.Parallel()
	nodes := openRing(t, 3)
	f := follow(t, nodes[0], "")
	next := f.await(t)
	nodes[0].awaitWaiters(t, 1, 3)
	require.NoError(t, nodes[2].Close())
	nodes[0].awaitWaiters(t, 1, 2)
	nodes[1].Put(t, "k", "v")
	require.Equal(t, []string{"k"}, next())

	f.drain(t)
	before := nodes[0].requests.Load()
	res, err := f.next(t.Context(), 3*core.IdleInterval)
	require.NoError(t, err)
	require.Empty(t, res.Keys)
	require.Less(t, nodes[0].requests.Load()-before, int64(10))
}

func TestCallWithoutQuorumSaysHowManyAnswered(t *testing.T) {
	t.Parallel()
	nodes := openRing(t, 3)
	f := follow(t, nodes[0], "p/")
	require.NoError(t, nodes[1].Close())
	require.NoError(t, nodes[2].Close())
	_, err := f.next(ringtest.Within(t, time.Second), 0)
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	require.ErrorContains(t, err, "of 3); see chord-plugin status")
}

func TestInternalKeysAreNotReported(t *testing.T) {
	n := openRing(t, 1)[0]
	next := follow(t, n, "").await(t)
	n.Put(t, core.AccessPrefix+"token", "v")
	n.Put(t, "k", "v")
	require.Equal(t, []string{"k"}, next())
	_, err := n.feed.Changes(t.Context(), backend.ChangesQuery{Prefix: core.InternalPrefix})
	require.ErrorIs(t, err, backend.ErrInvalid)
}

// A write whose proposer died after it had reached one owner must not hold that member's position back for good.
func TestAbandonedWriteIsSettled(t *testing.T) {
	t.Parallel()
	nodes := openRing(t, 3)
	f := follow(t, nodes[0], "")
	nodes[0].Put(t, "model", "v")
	ringtest.AwaitInSync(t, cores(nodes), []string{"model"})
	cell, _, err := nodes[0].Core.Store.Load("model")
	require.NoError(t, err)
	ringtest.WriteCells(t, nodes[0].Core, []register.Write{{Seq: 1, Key: "abandoned", Cell: cell}})
	end := nodes[0].Core.Store.LogEnd().Number
	ringtest.Eventually(t, func() bool {
		f.drain(t)
		cursor, err := protocol.DecodeCursor(f.cursor)
		require.NoError(t, err)
		return cursor.Positions()[nodes[0].Core.ID.Node()].Number >= end
	}, "the position passes the write")
}

func TestFirstCursorPagesThroughManyKeys(t *testing.T) {
	nodes := openRing(t, 3)
	nodes[0].Put(t, "k", "v")
	ringtest.AwaitInSync(t, cores(nodes), []string{"k"})
	ringtest.CloneCell(t, cores(nodes), "k", 20_000)
	f := follow(t, nodes[0], "k/")
	require.Less(t, nodes[0].requests.Load(), int64(20))
	nodes[1].Put(t, "k/new", "v")
	require.Equal(t, []string{"k/new"}, slices.Compact(f.drain(t)))
}

func TestCallsAreLimited(t *testing.T) {
	n := openRing(t, 1)[0]
	n.feed.calls.Add(maxCalls - 1)
	f := follow(t, n, "")
	n.feed.calls.Add(1)
	_, err := f.next(t.Context(), time.Minute)
	require.ErrorIs(t, err, backend.ErrNotReady)
	require.ErrorContains(t, err, "limit of 200000 calls")
	require.EqualValues(t, maxCalls, n.feed.calls.Load())

	n.Put(t, "k", "v")
	require.Equal(t, []string{"k"}, f.drain(t), "a caller that was refused can poll")
	n.feed.calls.Add(maxPolls)
	_, err = f.next(t.Context(), 0)
	require.ErrorIs(t, err, backend.ErrNotReady)
}

func TestReaderFollowsOneKey(t *testing.T) {
	nodes := openRing(t, 3)
	r := nodes[0].feed.NewReader("k", true)
	defer r.Stop()
	batch, err := r.Next(t.Context())
	require.NoError(t, err)
	require.Equal(t, Batch{First: true}, batch)

	woken := make(chan struct{}, 1)
	r.Notify(func() { woken <- struct{}{} })
	nodes[1].Put(t, "k2", "v")
	nodes[1].Put(t, "k", "v")
	<-woken
	batch, err = r.Next(t.Context())
	require.NoError(t, err)
	require.Equal(t, Batch{Keys: []string{"k"}}, batch)
}

func TestReaderStartsOverIfCursorIsTooOld(t *testing.T) {
	n := openRing(t, 1)[0]
	r := n.feed.NewReader("", false)
	_, err := r.Next(t.Context())
	require.NoError(t, err)

	// A forced removal uses the number of the cursor's epoch again.
	st := n.Core.State()
	forced := *st.Placement.Configuration()
	forced.Forced = true
	other := *st
	other.Placement = ring.NewPlacement(&forced)
	n.Core.SetState(&other)
	batch, err := r.Next(t.Context())
	require.NoError(t, err)
	require.Equal(t, Batch{First: true}, batch)
}

// BenchmarkWake measures the time from the start of a put until a waiting call at another member has reported it.
func BenchmarkWake(b *testing.B) {
	for _, idle := range []int{0, 10_000} {
		b.Run(fmt.Sprint("idle=", idle), func(b *testing.B) {
			nodes := openRing(b, 3)
			for i := range idle {
				r := nodes[0].feed.NewReader(fmt.Sprint("idle/", i), false)
				_, err := r.Next(b.Context())
				require.NoError(b, err)
				r.Notify(func() {})
			}
			f := follow(b, nodes[0], "k")
			for i := 0; b.Loop(); i++ {
				key, next := fmt.Sprint("k", i), f.await(b)
				nodes[1].Put(b, key, "v")
				for keys := next(); !slices.Contains(keys, key); {
					keys = f.await(b)()
				}
			}
		})
	}
}

func TestPagesAreShortWhileTheBudgetIsUsedUp(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	f := follow(t, n, "")
	for i := range 2 * shortPage {
		n.Put(t, fmt.Sprint(i), "")
	}
	require.True(t, n.feed.pages.TryAcquire(maxPageBytes), "a finished call holds nothing")
	first, err := f.next(ringtest.Within(t, ringtest.Timeout), 0)
	require.NoError(t, err)
	require.True(t, first.More)
	require.Len(t, first.Keys, shortPage)
	require.Len(t, f.drain(t), shortPage)
}

func TestCallsWithLittleToReadShortenNoPages(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	f, keys := follow(t, n, ""), ringtest.Keys("k", 3*shortPage)
	n.Fill(t, keys)
	for range maxRounds { // each is waiting for its first page
		n.feed.newRing(t.Context(), protocol.Scope{Prefix: "idle/"}).tryReserveSpare(1)
	}
	res, err := f.next(ringtest.Within(t, ringtest.Timeout), 0)
	require.NoError(t, err)
	require.Equal(t, keys, res.Keys)
}

// Only a ring in which the members own different keys compares cells, instead of their checksums.
func TestFirstCursorOfASmallScopeNeedsNoBudget(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		n := openRing(t, ring.MaxReplicas+1)[0]
		n.Put(t, "small/k", "")
		n.Fill(t, ringtest.Keys("large/", 3*shortPage))
		require.True(t, n.feed.pages.TryAcquire(maxPageBytes))
		_, err := n.feed.Changes(ringtest.Within(t, ringtest.Timeout), backend.ChangesQuery{Prefix: "small/"})
		require.NoError(t, err)

		large := backend.ChangesQuery{Prefix: "large/"}
		_, err = n.feed.Changes(ringtest.Within(t, time.Second), large)
		require.ErrorIs(t, err, backend.ErrNoQuorum, "the second page waits for its turn")
		n.feed.pages.Release(maxPageBytes / 4)
		_, err = n.feed.Changes(ringtest.Within(t, ringtest.Timeout), large)
		require.NoError(t, err)
	})
}

// Checksums need no budget, whereas comparing the cells of a member that has been away would, page after page.
func TestFirstCursorDoesWithoutAMemberThatIsFarBehind(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRing(t, 3)
		nodes[0].Put(t, "k", "v")
		ringtest.AwaitInSync(t, cores(nodes), []string{"k"})
		ringtest.CloneCell(t, cores(nodes[:2]), "k", 3*shortPage)
		require.True(t, nodes[2].feed.pages.TryAcquire(maxPageBytes))
		f := follow(t, nodes[2], "k/")
		nodes[2].feed.pages.Release(maxPageBytes)
		nodes[1].Put(t, "k/new", "v")
		require.Contains(t, f.drain(t), "k/new")
	})
}
