package snapshot

import (
	"context"
	"slices"
	"sync"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// namesAhead is how many pages without values are prefetched from each member, so that the merge does not
// wait for the slowest member at every page. Pages with values are large, so only one is prefetched.
const namesAhead = 3

// prefetcher reads the next pages of the members' views while the previous ones are merged. Views are
// immutable, so it does not matter when a page is read. It is not safe for concurrent use.
type prefetcher struct {
	// fetch returns nil if the member does not answer.
	fetch   func(ctx context.Context, m ring.Node, q *cut.PageRequest) *cut.PageReply
	ctx     context.Context
	cancel  context.CancelFunc
	streams map[ring.Node]*pageStream
	wg      sync.WaitGroup
}

// A pageStream delivers consecutive pages of one member's view.
type pageStream struct {
	next  cut.PageRequest // the request that the next value in pages answers
	pages chan pageResult
	stop  context.CancelFunc
}

// A pageResult is one reply. If more is set, the stream continues after last.
type pageResult struct {
	reply *cut.PageReply
	last  string
	more  bool
}

func newPrefetcher(ctx context.Context, fetch func(context.Context, ring.Node, *cut.PageRequest) *cut.PageReply) *prefetcher {
	p := &prefetcher{fetch: fetch, streams: map[ring.Node]*pageStream{}}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// Pages implements cut.Ring.
func (p *prefetcher) Pages(ask map[ring.Node]*cut.PageRequest) map[ring.Node]*cut.PageReply {
	asked := map[ring.Node]*pageStream{}
	for m, q := range ask {
		if stream := p.streams[m]; stream != nil && stream.answers(q) {
			asked[m] = stream
			delete(p.streams, m)
		} else {
			asked[m] = p.begin(m, *q)
		}
	}
	replies := map[ring.Node]*cut.PageReply{}
	for m, stream := range asked {
		page := <-stream.pages
		if page.reply != nil {
			replies[m] = page.reply
		}
		if !page.more {
			continue
		}
		if left := p.streams[m]; left != nil {
			left.stop()
		}
		stream.next.After, p.streams[m] = page.last, stream
	}
	return replies
}

func (p *prefetcher) begin(m ring.Node, q cut.PageRequest) *pageStream {
	ahead := namesAhead
	if q.Values {
		ahead = 1
	}
	ctx, stop := context.WithCancel(p.ctx)
	stream := &pageStream{q, make(chan pageResult, ahead-1), stop}
	p.wg.Go(func() {
		defer stop()
		defer close(stream.pages)
		for page := (pageResult{more: true}); page.more; q.After = page.last {
			asked := q // fetch may retain the pointer
			if page = (pageResult{reply: p.fetch(ctx, m, &asked)}); page.reply != nil && page.reply.More {
				page.last, page.more = page.reply.Last, page.reply.Last > q.After
			}
			select {
			case stream.pages <- page:
			case <-ctx.Done():
				return
			}
		}
	})
	return stream
}

func (r *pageStream) answers(q *cut.PageRequest) bool {
	a := &r.next
	return a.Prefix == q.Prefix && a.After == q.After && a.Limit == q.Limit && a.Values == q.Values &&
		slices.Equal(a.Keys, q.Keys) && slices.Equal(a.Down, q.Down)
}

// spawn runs f in the background. close cancels its context and waits for it.
func (p *prefetcher) spawn(f func(ctx context.Context)) { p.wg.Go(func() { f(p.ctx) }) }

// close abandons the prefetched pages and waits for all goroutines.
func (p *prefetcher) close() {
	p.cancel()
	p.wg.Wait()
}
