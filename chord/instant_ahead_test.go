package chord

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/instant"
)

// TestPagesAhead: the next page is asked for by itself, once, and is the answer to that question alone.
func TestPagesAhead(t *testing.T) {
	t.Parallel()
	const member = ring.Node(1)
	asked := make(chan string, 16)
	p := newPagesAhead(within(t, limit), func(ctx context.Context, _ ring.Node, q *instant.PageRequest) *instant.PageReply {
		asked <- q.Prefix + q.After
		if q.After == "...." {
			<-ctx.Done()
			return nil
		}
		reply := &instant.PageReply{More: q.Prefix == "a"}
		if reply.Add([]byte(q.After+"."), register.AppendCell(nil, &register.Cell{}), false) != nil {
			return nil
		}
		return reply
	})
	page := func(prefix, after string, asks ...string) {
		t.Helper()
		last, _ := p.Pages(map[ring.Node]*instant.PageRequest{member: {Prefix: prefix, After: after}})[member].LastKey()
		require.Equal(t, after+".", last)
		for _, want := range asks {
			require.Equal(t, want, <-asked)
		}
	}
	page("a", "", "a", "a.")
	page("a", ".", "a..")
	page("b", "..", "b..")
	page("a", "..", "a...")
	page("a", "...", "a....")
	p.close() // ends the question that waits
	require.Empty(t, asked)
}
