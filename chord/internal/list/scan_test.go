package list

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// hookContext calls hook once, the first time that Err or Done is called.
type hookContext struct {
	context.Context
	once *sync.Once
	hook func()
}

func (c hookContext) Err() error {
	c.once.Do(c.hook)
	return c.Context.Err()
}

func (c hookContext) Done() <-chan struct{} {
	c.once.Do(c.hook)
	return c.Context.Done()
}

// TestScanOfAnotherEpoch checks that a member does not answer a listing if its epoch ends during the scan.
// It may have handed over its keys by then.
func TestScanOfAnotherEpoch(t *testing.T) {
	n := openRing(t, 1)[0]
	n.Put(t, "k", "v")
	was := n.Core.State()
	conf := *was.Placement.Configuration()
	conf.Epoch++
	next := *was
	next.Placement = ring.NewPlacement(&conf)
	for name, ask := range map[string]func(ctx context.Context) error{
		"scan": func(ctx context.Context) error {
			_, err := n.list.OnScan(ctx, &listing.ScanRequest{Epoch: conf.Epoch - 1})
			return err
		},
		"changes": func(ctx context.Context) error {
			reply, err := n.list.OnChanges(ctx, &listing.ChangesRequest{Epoch: conf.Epoch - 1, Since: n.Core.Store.Counter() - 1})
			require.True(t, err != nil || len(reply.Cells) == 1)
			return err
		},
	} {
		require.NoError(t, ask(t.Context()), name)
		err := ask(hookContext{t.Context(), new(sync.Once), func() { n.Core.SetState(&next) }})
		n.Core.SetState(was)
		require.ErrorContains(t, err, "request is for epoch", name)
	}
}

// TestSumIsOfOneState checks that a write during a scan does not show in its checksum. A listing relies on
// that when it asks its witness only once.
func TestSumIsOfOneState(t *testing.T) {
	n := openRing(t, 1)[0]
	n.list.replica = &fakeVotes{Replica: n.Replica, quiet: func() bool { return true }}
	keys := ringtest.Keys("k", 1000)
	n.Fill(t, keys)
	sum := func(ctx context.Context) []byte {
		reply, err := n.list.OnScan(ctx, &listing.ScanRequest{Epoch: n.Core.State().Placement.Configuration().Epoch, Sums: true})
		require.NoError(t, err)
		return reply.Sum
	}
	before := sum(t.Context())
	during := sum(hookContext{t.Context(), new(sync.Once), func() { n.Put(t, keys[len(keys)-1], "new") }})
	require.Equal(t, before, during)
	require.NotEqual(t, before, sum(t.Context()))
}

// fakeVotes is a Replica whose barriers end at once with err, and that calls quiet to check for open votes.
type fakeVotes struct {
	Replica
	err   error
	quiet func() bool
}

func (v *fakeVotes) AwaitVotes(context.Context, uint64, string) error { return v.err }

func (v *fakeVotes) VotesQuiet(context.Context, uint64, string) bool { return v.quiet() }

func TestEveryRequestAwaitsVotes(t *testing.T) {
	n := openRing(t, 1)[0]
	open := errors.New("a vote is still open")
	n.list.replica = &fakeVotes{Replica: n.Replica, err: open}
	ctx, epoch := t.Context(), n.Core.State().Placement.Configuration().Epoch
	for _, sums := range []bool{false, true} {
		_, err := n.list.OnScan(ctx, &listing.ScanRequest{Epoch: epoch, Sums: sums})
		require.ErrorIs(t, err, open)
		_, err = n.list.scanLocal(ctx, &listing.ScanRequest{Epoch: epoch, Sums: sums})
		require.ErrorIs(t, err, open)
	}
	_, err := n.list.OnChanges(ctx, &listing.ChangesRequest{Epoch: epoch, Since: n.Core.Store.Counter()})
	require.ErrorIs(t, err, open)
	_, err = n.list.OnChanges(ctx, &listing.ChangesRequest{Epoch: epoch, Since: math.MaxUint64, Pause: time.Millisecond})
	require.NoError(t, err, "a request that only pauses writers reads nothing")
}

// TestSumReportsVotesDuringScan checks that a member does not offer to be a witness if a vote may have been
// open while it read the page.
func TestSumReportsVotesDuringScan(t *testing.T) {
	n := openRing(t, 1)[0]
	n.Fill(t, []string{"k/1", "k/2"})
	closes := func(key string) func() bool {
		return func() bool {
			n.Put(t, key, "new")
			return true
		}
	}
	for name, c := range map[string]struct {
		quiet       func() bool
		hadOpenVote bool
	}{
		"no vote":                  {func() bool { return true }, false},
		"still open":               {func() bool { return false }, true},
		"closed after the scan":    {closes("k/1"), true},
		"closed beyond the page":   {closes("k/2"), false},
		"closed on another prefix": {closes("j"), false},
	} {
		n.list.replica = &fakeVotes{Replica: n.Replica, quiet: c.quiet}
		reply, err := n.list.OnScan(t.Context(), &listing.ScanRequest{Epoch: n.Core.State().Placement.Configuration().Epoch, Prefix: "k/", Limit: 1, Sums: true})
		require.NoError(t, err)
		require.Equal(t, &listing.ScanReply{Sum: reply.Sum, Counter: reply.Counter, HadOpenVote: c.hadOpenVote}, reply, name)
	}
}

// TestScanFitsAFrame checks that a page ends before the first value that does not fit, however large the
// values are.
func TestScanFitsAFrame(t *testing.T) {
	n := openRing(t, 1)[0]
	for key, size := range map[string]int{"a": MaxPageBytes - 1000, "b": core.ValueSizeLimit, "c": 1} {
		n.Put(t, key, strings.Repeat("v", size))
	}
	epoch := n.Core.State().Placement.Configuration().Epoch
	for after, want := range map[string]string{"": "a", "a": "b", "b": "c"} {
		reply, err := n.list.OnScan(t.Context(), &listing.ScanRequest{Epoch: epoch, After: after, Limit: 10, Values: true})
		require.NoError(t, err)
		require.Len(t, reply.Cells, 1, "after %q", after)
		require.Equal(t, want, reply.Cells[0].Key)
		require.Equal(t, want != "c", reply.More)
		sum, err := n.list.OnScan(t.Context(), &listing.ScanRequest{Epoch: epoch, After: after, Limit: 10, Values: true, Sums: true})
		require.NoError(t, err)
		here, err := n.list.scanLocal(t.Context(), &listing.ScanRequest{Epoch: epoch, After: after, Limit: 10, Values: true, Sums: true})
		require.NoError(t, err)
		require.Len(t, here.Cells, 1)
		require.Equal(t, sum.Sum, here.Sum)
	}
}

// A listing advances only as far as its shortest page. A member that sends no values, such as one outside
// the caller's zone, must not read far beyond the pages of those that do.
func TestPageWithoutDataEndsNearOtherPages(t *testing.T) {
	n := openRing(t, 2)[0]
	for _, key := range ringtest.Keys("k", ring.MaxReplicas+1) {
		n.Put(t, key, strings.Repeat("v", MaxPageBytes-1000))
	}
	epoch := n.Core.State().Placement.Configuration().Epoch
	reply, err := n.list.OnScan(t.Context(), &listing.ScanRequest{Epoch: epoch, Limit: 10, Values: true, Down: []ring.Node{n.Core.ID.Node()}})
	require.NoError(t, err)
	require.Equal(t, ring.MaxReplicas, len(reply.Cells))
	require.False(t, reply.Cells[0].Whole)
	require.True(t, reply.More)
}
