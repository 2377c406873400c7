package chord

import (
	"context"
	"slices"
	"sync"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/instant"
)

// pagesAhead has members read the next page of their views while the last one is put together.
// Views do not change, so it is all the same when they do. It is for one goroutine.
type pagesAhead struct {
	// ask returns nil for a member that does not answer.
	ask    func(ctx context.Context, m ring.Node, q *instant.PageRequest) *instant.PageReply
	ctx    context.Context
	cancel context.CancelFunc
	next   map[ring.Node]*pageAsked
	wg     sync.WaitGroup
}

type pageAsked struct {
	instant.PageRequest
	reply chan *instant.PageReply
}

func newPagesAhead(ctx context.Context, ask func(context.Context, ring.Node, *instant.PageRequest) *instant.PageReply) *pagesAhead {
	p := &pagesAhead{ask: ask, next: map[ring.Node]*pageAsked{}}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// Pages implements instant.Ring.
func (p *pagesAhead) Pages(ask map[ring.Node]*instant.PageRequest) map[ring.Node]*instant.PageReply {
	asked := map[ring.Node]*pageAsked{}
	for m, q := range ask {
		if next := p.next[m]; next != nil && next.is(q) {
			asked[m] = next
			delete(p.next, m)
		} else {
			asked[m] = p.begin(m, *q)
		}
	}
	replies := map[ring.Node]*instant.PageReply{}
	for m, a := range asked {
		reply := <-a.reply
		if reply == nil {
			continue
		}
		if replies[m] = reply; !reply.More {
			continue
		}
		if last, ok := reply.LastKey(); ok {
			a.After = last
			p.next[m] = p.begin(m, a.PageRequest)
		}
	}
	return replies
}

func (p *pagesAhead) begin(m ring.Node, q instant.PageRequest) *pageAsked {
	reply := make(chan *instant.PageReply, 1)
	a := &pageAsked{q, reply}
	p.wg.Go(func() { reply <- p.ask(p.ctx, m, &q) })
	return a
}

func (a *pageAsked) is(q *instant.PageRequest) bool {
	return a.Prefix == q.Prefix && a.After == q.After && a.Limit == q.Limit && a.Values == q.Values &&
		slices.Equal(a.Keys, q.Keys) && slices.Equal(a.Down, q.Down)
}

// close gives up the pages that nobody has asked for.
func (p *pagesAhead) close() {
	p.cancel()
	p.wg.Wait()
}
