package server

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// ringOfThree starts a ring of three members.
func ringOfThree(t testing.TB) []*chord.Instance {
	t.Helper()
	var members []*chord.Instance
	var seeds []string
	for _, name := range []string{"a", "b", "c"} {
		m, err := chord.Start(chord.Config{Name: name, Memory: true, Expect: 3, Seeds: seeds, GossipAddr: "127.0.0.1:0", MeshAddr: "127.0.0.1:0"})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, m.Close()) })
		members, seeds = append(members, m), append(seeds, m.GossipAddr())
	}
	for _, m := range members {
		<-m.Ready()
	}
	return members
}

func indexIn(t *testing.T, r apitest.Response) uint64 {
	t.Helper()
	index, err := strconv.ParseUint(r.Header.Get("X-Consul-Index"), 10, 64)
	require.NoError(t, err, "%d %s", r.Status, r.Body)
	return index
}

// A client that moves from agent to agent gets one response for each change, each with a higher index, and
// the same index while nothing changes.
func TestBlockingQueriesOfARing(t *testing.T) {
	var agents []*node
	for _, m := range ringOfThree(t) {
		agents = append(agents, serve(t, func(c *Config) { c.Backend = m }))
	}
	for i, query := range []string{"dir/k?", "?recurse", "?keys", "?keys&separator=/"} {
		t.Run(query, func(t *testing.T) {
			prefix, turn := fmt.Sprintf("/v1/kv/%d/", i), 0
			next := func() *node { turn++; return agents[turn%len(agents)] }
			require.Equal(t, 200, next().Send("PUT", prefix+"dir/other", "v").Status)
			last := next().Send("GET", prefix+query, "")
			target := func() string { return fmt.Sprintf("%s%s&index=%d", prefix, query, indexIn(t, last)) }

			// The index of a listing ends in 12 bits of the state's hash. If an earlier state had the same bits, an agent
			// cannot tell which of the two the client has, and must respond with a higher index.
			earlier := map[uint64]bool{}
			hashBits := func(r apitest.Response) uint64 { return indexIn(t, r) % (1 << 12) }
			requireIdle := func(step int) {
				bits := hashBits(last)
				for range agents {
					idle := next().Send("GET", target()+"&wait=5ms", "")
					require.Equal(t, last.Body, idle.Body)
					if earlier[bits] && indexIn(t, idle) > indexIn(t, last) {
						last = idle
					}
					require.Equal(t, indexIn(t, last), indexIn(t, idle), "the index before change %d", step)
				}
				earlier[bits] = true
			}
			for step, method := range []string{"PUT", "PUT", "DELETE", "PUT", "DELETE", "PUT"} {
				requireIdle(step)
				if step == 0 && strings.Contains(query, "separator") {
					// A first index does not cover the keys inside folders, so begin with a new folder.
					earlier[hashBits(next().Send("GET", prefix+"?keys", ""))] = true
					require.Equal(t, 200, next().Send("PUT", prefix+"new/k", "v").Status)
					last = next().Send("GET", target()+"&wait=60s", "")
					require.Contains(t, last.Body, "new/")
					requireIdle(step)
				}
				waiting := next().sendBlocking(target() + "&wait=60s")
				require.Equal(t, 200, next().Send(method, prefix+"dir/k", fmt.Sprint(step)).Status)
				got := <-waiting
				require.Greater(t, indexIn(t, got), indexIn(t, last), "the index after change %d", step)
				require.Equal(t, next().Send("GET", prefix+query, "").Body, got.Body, "change %d", step)
				last = got
			}
		})
	}

	// An index that one client sends must not become the index of other clients' missing keys.
	t.Run("missing key", func(t *testing.T) {
		n := agents[0]
		ahead := indexIn(t, n.Send("GET", "/v1/kv/?keys", "")) + 1<<32
		n.Send("GET", fmt.Sprintf("/v1/kv/unrelated?wait=1ms&index=%d", ahead), "")
		missing := indexIn(t, n.Send("GET", "/v1/kv/new", ""))
		waiting := n.sendBlocking(fmt.Sprintf("/v1/kv/new?wait=60s&index=%d", missing))
		require.Equal(t, 200, n.Send("PUT", "/v1/kv/new", "v").Status)
		got := <-waiting
		require.Greater(t, indexIn(t, got), missing)
		var entries []wire.Entry
		require.NoError(t, json.Unmarshal([]byte(got.Body), &entries))
		require.Equal(t, entries[0].ModifyIndex, indexIn(t, got))
	})

	// Without ?index, too, the index of a key grows with each change, whichever agent reports it.
	t.Run("plain reads", func(t *testing.T) {
		last := indexIn(t, agents[0].Send("GET", "/v1/kv/plain", ""))
		for i, method := range []string{"PUT", "PUT", "DELETE"} {
			require.Equal(t, 200, agents[i].Send(method, "/v1/kv/plain", fmt.Sprint(i)).Status)
			index := indexIn(t, agents[0].Send("GET", "/v1/kv/plain", ""))
			require.Greater(t, index, last, method)
			for _, n := range agents {
				require.Equal(t, index, indexIn(t, n.Send("GET", "/v1/kv/plain", "")), method)
			}
			last = index
		}
	})

	// The first query after a plain read waits, at any agent, although the keys were written just before.
	t.Run("idle names", func(t *testing.T) {
		const wait = 100 * time.Millisecond
		for _, key := range []string{"a", "dir/b", "dir/c"} {
			require.Equal(t, 200, agents[0].Send("PUT", "/v1/kv/idle/"+key, "v").Status)
		}
		for _, target := range []string{"/v1/kv/idle/?keys", "/v1/kv/idle/?keys&separator=/", "/v1/kv/empty/?keys"} {
			index := indexIn(t, agents[0].Send("GET", target, ""))
			for _, n := range agents {
				began := time.Now()
				got := n.Send("GET", fmt.Sprintf("%s&wait=%v&index=%d", target, wait, index), "")
				require.GreaterOrEqual(t, time.Since(began), wait, target)
				require.Equal(t, index, indexIn(t, got), target)
			}
		}
	})
}
