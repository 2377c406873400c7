package snapshot

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The prefetcher requests each following page once and stays within its limit. It uses a prefetched page
// only for an identical request.
func TestPrefetcher(t *testing.T) {
	for values, ahead := range map[bool]int{false: namesAhead, true: 1} {
		synctest.Test(t, func(t *testing.T) {
			const member = ring.Node(1)
			var mu sync.Mutex
			asked := map[string]int{}
			p := newPrefetcher(t.Context(), func(ctx context.Context, _ ring.Node, q *cut.PageRequest) *cut.PageReply {
				mu.Lock()
				asked[q.Prefix]++
				mu.Unlock()
				if q.Prefix == "silent" && q.After != "" {
					<-ctx.Done()
					return nil
				}
				if q.Prefix == "lost" {
					return nil
				}
				return &cut.PageReply{More: q.Prefix != "short", Last: q.After + "."}
			})
			page := func(prefix, after string, requests int) {
				t.Helper()
				last := p.Pages(map[ring.Node]*cut.PageRequest{member: {Prefix: prefix, After: after, Values: values}})[member].Last
				require.Equal(t, after+".", last)
				synctest.Wait()
				require.Equal(t, requests, asked[prefix])
			}
			page("long", "", 1+ahead)
			page("long", ".", 2+ahead)
			page("short", "..", 1)
			page("long", "..", 3+ahead)
			page("long", "", 4+2*ahead)
			require.Empty(t, p.Pages(map[ring.Node]*cut.PageRequest{member: {Prefix: "lost"}}))
			page("silent", "", 2)
			p.close() // cancels the blocked request
		})
	}
}
