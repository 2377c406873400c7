package server

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// countedCalls also counts the listings themselves.
type countedCalls struct {
	countedLists
	calls *atomic.Int64
}

func (c countedCalls) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	c.calls.Add(1)
	return c.countedLists.List(ctx, q)
}

// The token has a rule in every folder, and every third folder has only a denied key.
func TestFoldersOfANarrowTokenShareListings(t *testing.T) {
	for name, tc := range map[string]struct {
		all, each          string
		folders, keys      int
		maxCalls, maxItems int64
	}{
		"a denied key in each":    {`key_prefix "" { policy = "read" }`, `key "%s/z" { policy = "deny" }`, 600, 2, 4, 2500},
		"a readable part of each": {"", `key_prefix "%s/k" { policy = "read" }`, 600, 2, 4, 2500},
		"large folders":           {"", `key_prefix "%s/k" { policy = "read" }`, 9, 1000, 8, 2 * 9 * minLookAhead},
	} {
		t.Run(name, func(t *testing.T) {
			var calls, items atomic.Int64
			var store backend.Backend
			n, root, _ := serveWithACLs(t, func(c *Config) {
				store, c.Backend = c.Backend, countedCalls{countedLists{c.Backend.(*apitest.Recorder), &items}, &calls}
			})
			rules, want := []string{tc.all}, []string{}
			for i := range tc.folders {
				folder := fmt.Sprintf("%04d", i)
				rules = append(rules, fmt.Sprintf(tc.each, folder))
				keys := []string{folder + "/z"}
				if i%3 > 0 {
					want = append(want, folder+"/")
					for k := range tc.keys {
						keys = append(keys, fmt.Sprint(folder, "/k", k))
					}
				}
				for _, key := range keys {
					_, err := store.Put(t.Context(), key, nil, backend.PutOptions{})
					require.NoError(t, err)
				}
			}
			token := n.TokenFor(root, "narrow", strings.Join(rules, "\n"))
			var got []string
			require.NoError(t, json.Unmarshal([]byte(n.Send("GET", "/v1/kv/?keys&separator=/", "", wire.HeaderToken, token).Body), &got))
			require.Equal(t, want, got)
			require.LessOrEqual(t, calls.Load(), tc.maxCalls)
			require.LessOrEqual(t, items.Load(), tc.maxItems)
		})
	}
}
