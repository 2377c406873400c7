package chord

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestStoreFailure deletes a member's database. The member must stop serving and report the cause, while
// the others continue.
func TestStoreFailure(t *testing.T) {
	dir := t.TempDir()
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		if i == 2 {
			cfg.Memory, cfg.DataDir = false, dir
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	bad := nodes[2]
	put(t, bad, "k", "v")
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "db")))
	// The open log file survives the unlink, but the next one cannot be created.
	big := bytes.Repeat([]byte("x"), 4<<20)
	for i := 0; bad.Err() == nil; i++ {
		require.Less(t, i, 50, "the member did not notice that its database is gone")
		_, err := nodes[0].Put(within(t, testTimeout), "big", big, backend.PutOptions{})
		require.NoError(t, err)
	}
	<-bad.Done()
	require.ErrorContains(t, bad.Err(), dir)
	s := status(t, bad)
	require.Equal(t, "failed", s.State)
	require.Equal(t, bad.Err().Error(), s.Reason)
	require.False(t, s.Quorum)
	require.False(t, bad.HasQuorum())
	_, err := bad.Put(t.Context(), "k", nil, backend.PutOptions{})
	require.Equal(t, backend.NotReady, backend.CodeOf(err), "%v", err)
	require.ErrorIs(t, err, bad.Err())
	require.ErrorContains(t, err, dir)
	_, err = bad.Get(t.Context(), "k", backend.GetOptions{})
	require.Equal(t, backend.NotReady, backend.CodeOf(err), "%v", err)
	_, err = bad.List(t.Context(), backend.ListQuery{})
	require.Equal(t, backend.NotReady, backend.CodeOf(err), "%v", err)
	_, err = bad.Locate(t.Context(), "k")
	require.Equal(t, backend.NotReady, backend.CodeOf(err), "%v", err)

	require.Equal(t, "v", get(t, nodes[0], "k"))
	put(t, nodes[1], "k", "w")
	require.Equal(t, "w", get(t, nodes[0], "k"))
	eventually(t, func() bool { return status(t, nodes[0]).Alive == 2 }, "the other members detect the failure")
	require.True(t, status(t, nodes[0]).Quorum)
	require.NoError(t, bad.Close())
}

// TestDuplicateName checks that the second node with a name stops and reports the conflict.
func TestDuplicateName(t *testing.T) { ringtest.Virtual(t, testDuplicateName) }

func testDuplicateName(t *testing.T) {
	first := openNode(t, Config{Name: "a", Memory: true, Expect: 1})
	waitReady(t, first)
	second := openNode(t, Config{Name: "a", Memory: true, Expect: 5, Seeds: []string{first.GossipAddr()}})
	select {
	case <-second.Done():
	case <-time.After(testTimeout):
		t.Fatal("the second node with the same name did not stop")
	}
	require.ErrorContains(t, second.Err(), `"a"`)
	_, err := second.Get(t.Context(), "k", backend.GetOptions{})
	require.Equal(t, backend.NotReady, backend.CodeOf(err))
	require.NoError(t, first.Err())
	put(t, first, "k", "v")
}

// TestCloseDuringOperations closes a member that has 100 active callers, once with a quorum and once while
// the callers are waiting for one.
func TestCloseDuringOperations(t *testing.T) {
	for _, waiting := range []bool{false, true} {
		ringtest.RunVirtual(t, fmt.Sprintf("without quorum %v", waiting), func(t *testing.T) {
			nodes := openRing(t, 3)
			n := nodes[1]
			put(t, n, "k", "v")
			if waiting {
				require.NoError(t, nodes[0].Close())
				require.NoError(t, nodes[2].Close())
			}
			const callers = 100
			began := make(chan struct{}, callers)
			ended := make(chan error, callers)
			for c := range callers {
				go func() {
					ctx := context.Background()
					key := fmt.Sprintf("k/%d", c%7)
					var err error
					for i := 0; err == nil; i++ {
						if i == 0 {
							began <- struct{}{}
						}
						switch c % 5 {
						case 0, 1:
							_, err = n.Put(ctx, key, []byte("v"), backend.PutOptions{})
						case 2:
							_, err = n.Get(ctx, key, backend.GetOptions{})
						case 3:
							_, err = n.Pop(ctx, key)
						case 4:
							if _, err = n.List(ctx, backend.ListQuery{Prefix: "k/"}); backend.CodeOf(err) == backend.Conflict {
								err = nil
							}
						}
					}
					ended <- err
				}()
			}
			for range callers {
				<-began
			}
			start := time.Now()
			require.NoError(t, n.Close())
			took := time.Since(start)
			for range callers {
				select {
				case err := <-ended:
					code := backend.CodeOf(err)
					require.True(t, code == backend.Closed || code == backend.UnknownOutcome, "%v", err)
				case <-time.After(testTimeout):
					t.Fatal("a call did not return after Close")
				}
			}
			require.Less(t, took, time.Second)
		})
	}
}

// TestValuesAreNotAliased has concurrent readers and writers overwrite their own byte slices. No other
// caller may see the damage.
func TestValuesAreNotAliased(t *testing.T) {
	nodes := openRing(t, 3)
	want := bytes.Repeat([]byte("v"), 1000)
	ctx := within(t, testTimeout)
	var wg sync.WaitGroup
	for w := range 8 {
		n := nodes[w%3]
		wg.Go(func() {
			for i := range 200 {
				if w < 2 {
					value := bytes.Clone(want)
					if _, err := n.Put(ctx, "k", value, backend.PutOptions{}); err != nil && backend.CodeOf(err) != backend.UnknownOutcome {
						t.Error(err)
						return
					}
					clear(value)
					continue
				}
				e, err := n.Get(ctx, "k", backend.GetOptions{Stale: i%2 == 0})
				if err != nil {
					t.Error(err)
					return
				}
				if e != nil {
					if !bytes.Equal(want, e.Value) {
						t.Errorf("read a value that another caller modified: %q", e.Value)
						return
					}
					clear(e.Value)
				}
			}
		})
	}
	wg.Wait()
}

// TestDepartedClientsAreForgotten checks that a member keeps no state for clients that have closed.
func TestDepartedClientsAreForgotten(t *testing.T) {
	ringtest.Virtual(t, testDepartedClientsAreForgotten)
}

func testDepartedClientsAreForgotten(t *testing.T) {
	nodes := openRing(t, 1)
	var ids []ring.ID
	known := func(id ring.ID) bool { return withIncarnations(nodes[0], id, func(*restart.Seen) {}) }
	for i := range 3 {
		client := openNode(t, Config{Name: fmt.Sprint("c", i), Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
		waitReady(t, client)
		put(t, client, "k", "v")
		ids = append(ids, client.ID())
		eventually(t, func() bool { return known(client.ID()) }, "the member knows the client")
		require.NoError(t, client.Close())
	}
	eventually(t, func() bool { return !slices.ContainsFunc(ids, known) }, "the member has forgotten all clients")
}

// TestSamePort checks that an ephemeral port is kept, and that a configured port is not replaced by the
// advertised one.
func TestSamePort(t *testing.T) {
	require.Equal(t, "127.0.0.1:7", samePort("127.0.0.1:0", "127.0.0.1:7"))
	require.Equal(t, "0.0.0.0:7946", samePort("0.0.0.0:7946", "203.0.113.1:17946"))
	require.Equal(t, "", samePort("", "127.0.0.1:7"))
}

// TestCloseDuringNodeReplacement checks that closing an Instance ends a call that is waiting for the
// replacement node.
func TestCloseDuringNodeReplacement(t *testing.T) {
	ringtest.Virtual(t, testCloseDuringNodeReplacement)
}

func testCloseDuringNodeReplacement(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c")
	i := nodes[2]
	i.Node().core.FailRemoved("removed by the test")
	done := make(chan error, 1)
	go func() {
		_, err := i.Get(context.Background(), "k", backend.GetOptions{})
		done <- err
	}()
	require.NoError(t, i.Close())
	select {
	case <-done:
	case <-time.After(testTimeout):
		t.Fatal("Get did not return after Close")
	}
}
