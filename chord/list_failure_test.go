package chord

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestListWithMembersDown closes two of five members, one during the listings and one between them.
func TestListWithMembersDown(t *testing.T) { ringtest.Virtual(t, testListWithMembersDown) }

func testListWithMembersDown(t *testing.T) {
	nodes := openRing(t, 5)
	keys := numberedKeys("k/", 600)
	fill(t, nodes, keys)
	list := func() time.Duration {
		start := time.Now()
		res, err := nodes[0].List(within(t, testTimeout), backend.ListQuery{Prefix: "k/", Values: true})
		require.NoError(t, err)
		require.Equal(t, keys, res.Names())
		for _, it := range res.Items {
			require.Equal(t, it.Name, string(it.Entry.Value))
		}
		return time.Since(start)
	}
	whole := list()
	closed := make(chan error, 1)
	var longest time.Duration
	go func() { closed <- nodes[4].Close() }()
	for done := false; !done; {
		longest = max(longest, list())
		select {
		case err := <-closed:
			require.NoError(t, err)
			done = true
		default:
		}
	}
	require.NoError(t, nodes[3].Close())
	for range 20 {
		longest = max(longest, list())
	}
	t.Logf("listed 600 values in %v with five members; maximum latency with members down: %v", whole, longest)
	require.Less(t, longest, 5*time.Second)
	require.NoError(t, nodes[0].Delete(within(t, testTimeout), keys[0], backend.DeleteOptions{}))
	keys = keys[1:]
	list()
}

// TestListFetchesValues checks that a listing fetches values individually when the members that should have
// sent them do not respond. The listing node does not own every key and has not detected the failure.
func TestListFetchesValues(t *testing.T) { ringtest.Virtual(t, testListFetchesValues) }

func testListFetchesValues(t *testing.T) {
	nodes := openRing(t, 6)
	keys := numberedKeys("k/", 300)
	fill(t, nodes, keys)
	open, fetched := nodes[0].list.OpenRing(within(t, testTimeout), "k/"), new(atomic.Int64)
	res, err := listing.List(func(missed int) (listing.Ring, error) {
		r, err := open(missed)
		return silentMembersRing{r, []ring.Node{nodes[3].core.ID.Node(), nodes[4].core.ID.Node()}, fetched}, err
	}, nodes[0].replica.Coordinator(), listing.Query{Prefix: "k/", Values: true, Entry: core.ToEntry})
	require.NoError(t, err)
	require.Len(t, res.Items, len(keys))
	require.Positive(t, fetched.Load(), "no value was fetched individually")
	for i, it := range res.Items {
		require.Equal(t, keys[i], string(it.Entry.Value))
		require.Equal(t, keys[i], it.Entry.Key)
	}
}

// TestListWithoutLocalReply checks that a listing completes even if the local node never returns its own
// page.
func TestListWithoutLocalReply(t *testing.T) { ringtest.Virtual(t, testListWithoutLocalReply) }

func testListWithoutLocalReply(t *testing.T) {
	nodes := openRing(t, 3)
	keys := numberedKeys("k/", 20)
	fill(t, nodes, keys)
	open := nodes[0].list.OpenRing(within(t, testTimeout), "k/")
	res, err := listing.List(func(missed int) (listing.Ring, error) {
		r, err := open(missed)
		return silentMembersRing{r, []ring.Node{nodes[0].core.ID.Node()}, new(atomic.Int64)}, err
	}, nodes[0].replica.Coordinator(), listing.Query{Prefix: "k/"})
	require.NoError(t, err)
	require.Equal(t, keys, res.Names())
}

// silentMembersRing is a listing.Ring in which some members never return a page. It counts the keys that
// are read individually.
type silentMembersRing struct {
	listing.Ring
	silent []ring.Node
	read   *atomic.Int64
}

func (d silentMembersRing) Pages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	members = slices.DeleteFunc(slices.Clone(members), func(m ring.Node) bool { return slices.Contains(d.silent, m) })
	return d.Ring.Pages(members, enough, q)
}

func (d silentMembersRing) Read(key string) (register.Value, error) {
	d.read.Add(1)
	return d.Ring.Read(key)
}

// TestListResolvesPartialWrites runs with two of three members, one of which missed writes that the other
// two chose. The listing has to run consensus rounds itself to resolve those keys.
func TestListResolvesPartialWrites(t *testing.T) { ringtest.Virtual(t, testListResolvesPartialWrites) }

func testListResolvesPartialWrites(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	open := func(i int, seeds ...string) *Node {
		n := openNode(t, Config{Name: fmt.Sprint("m", i), DataDir: dirs[i], Expect: 3, Seeds: seeds})
		return n
	}
	first := open(0)
	second, third := open(1, first.GossipAddr()), open(2, first.GossipAddr())
	for _, n := range []*Node{first, second, third} {
		waitReady(t, n)
	}
	keys := numberedKeys("k/", 200)
	fill(t, []*Node{first}, keys[:100])
	require.NoError(t, third.Close())
	fill(t, []*Node{first}, keys[100:])
	require.NoError(t, first.Delete(within(t, testTimeout), keys[0], backend.DeleteOptions{}))
	require.NoError(t, second.Close())
	third = open(2, first.GossipAddr())
	waitReady(t, third)
	start := time.Now()
	res, err := third.List(within(t, testTimeout), backend.ListQuery{Prefix: "k/", Values: true})
	require.NoError(t, err)
	require.Equal(t, keys[1:], res.Names())
	for _, it := range res.Items {
		require.Equal(t, it.Name, string(it.Entry.Value))
	}
	t.Logf("101 keys resolved in %v", time.Since(start))
}

// TestListWithoutQuorum checks that a listing fails at its deadline and reports how many members answered,
// and that a waiting listing completes once a quorum is back.
func TestListWithoutQuorum(t *testing.T) { ringtest.Virtual(t, testListWithoutQuorum) }

func testListWithoutQuorum(t *testing.T) {
	dir := t.TempDir()
	nodes := openMembers(t, 5, 5, func(i int, cfg *Config) {
		if i == 2 {
			cfg.Memory, cfg.DataDir = false, dir
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	fill(t, nodes, numberedKeys("k/", 10))
	for _, n := range nodes[2:] {
		require.NoError(t, n.Close())
	}
	const timeout = 3 * time.Second // enough for one reply on a busy machine
	start := time.Now()
	ctx := within(t, timeout)
	_, err := nodes[0].List(ctx, backend.ListQuery{Prefix: "k/"})
	require.Equal(t, backend.NoQuorum, backend.CodeOf(err), "%v", err)
	require.Regexp(t, `\([12] of 5\)`, err.Error(), "one or two members should have answered")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.Equal(t, timeout, time.Since(start))

	got := make(chan error, 1)
	go func() {
		_, err := nodes[1].List(context.Background(), backend.ListQuery{Prefix: "k/"})
		got <- err
	}()
	back := openNode(t, Config{Name: "m2", DataDir: dir, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, back)
	select {
	case err := <-got:
		require.NoError(t, err)
	case <-time.After(testTimeout):
		t.Fatal("the listing did not complete after the quorum returned")
	}
	require.Equal(t, numberedKeys("k/", 10), listNames(t, back, backend.ListQuery{Prefix: "k/"}))
}

// TestListEndsOnClose checks that closing a node ends a listing that has no deadline and is waiting for a
// quorum.
func TestListEndsOnClose(t *testing.T) { ringtest.Virtual(t, testListEndsOnClose) }

func testListEndsOnClose(t *testing.T) {
	nodes := openRing(t, 3)
	for _, n := range nodes[1:] {
		require.NoError(t, n.Close())
	}
	got := make(chan error, 1)
	go func() {
		_, err := nodes[0].List(context.Background(), backend.ListQuery{})
		got <- err
	}()
	eventually(t, func() bool { return !status(t, nodes[0]).Quorum }, "the quorum is lost")
	require.NoError(t, nodes[0].Close())
	select {
	case err := <-got:
		require.Equal(t, backend.Closed, backend.CodeOf(err), "%v", err)
	case <-time.After(testTimeout):
		t.Fatal("the listing did not return after Close")
	}
}
