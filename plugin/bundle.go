package plugin

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// maxBundled is how many calls may be unanswered in one bundle.
const maxBundled = 16384

var (
	// errCrowded: as many calls are unanswered as the plugin takes.
	errCrowded = errors.New("plugin: too many calls")
	// errNotSent: the stream had ended before the call.
	errNotSent = errors.New("plugin: the bundle has ended")
)

// bundle is the host's side of a stream that small calls share. gRPC's own work for a call is more
// than that of a ring for a read. A nil bundle takes nothing.
type bundle struct {
	most int
	out  *outbox[*proto.Call]
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu   sync.Mutex
	last uint64
	// unanswered has also the calls that were given up, so that most bounds out.
	unanswered map[uint64]chan<- *proto.Answer
	// broken says why the stream has ended. All of unanswered were closed then.
	broken error
}

// openBundle returns nil if the plugin takes no calls in this way.
func openBundle(rpc proto.BundlerClient, most int) *bundle {
	if most == 0 {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	stream, err := rpc.Bundle(ctx)
	if err != nil {
		stop()
		return nil // the plugin is gone, which each call finds by itself
	}
	b := &bundle{most: most, out: newOutbox[*proto.Call](), stop: stop, unanswered: map[uint64]chan<- *proto.Answer{}}
	b.wg.Go(func() { // why the stream has ended, Recv tells
		_ = b.out.run(ctx, func(calls []*proto.Call) error { return stream.Send(&proto.Calls{Calls: calls}) })
	})
	b.wg.Go(func() {
		for {
			m, err := stream.Recv()
			if err != nil {
				b.fail(err)
				return
			}
			b.deliver(m.GetAnswers())
		}
	})
	return b
}

// takes reports whether a call of so many bytes goes here. A large one would hold others up.
func (b *bundle) takes(size int) bool {
	if b == nil || size > smallSize {
		return false
	}
	return b.err() == nil
}

func (b *bundle) err() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.broken
}

// call sends a call, and waits for its answer for as long as outgoing has others wait.
func (b *bundle) call(ctx context.Context, call *proto.Call) (*proto.Answer, error) {
	if deadline, ok := ctx.Deadline(); ok {
		call.TimeoutUs = microsLeft(deadline)
	}
	answer := make(chan *proto.Answer, 1)
	if err := b.send(call, answer); err != nil {
		return nil, err
	}
	var grace <-chan time.Time
	for done := ctx.Done(); ; {
		select {
		case a, ok := <-answer:
			if !ok {
				return nil, b.err()
			}
			return a, nil
		case <-done:
			if ctx.Err() == context.DeadlineExceeded {
				done, grace = nil, time.After(answerGrace)
				continue
			}
		case <-grace:
		}
		b.out.add(&proto.Call{Id: call.Id, Request: &proto.Call_Cancel{Cancel: true}}, false)
		return nil, ctx.Err()
	}
}

func (b *bundle) send(call *proto.Call, answer chan<- *proto.Answer) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.broken != nil:
		return errNotSent
	case len(b.unanswered) >= b.most:
		return errCrowded
	}
	b.last++
	call.Id = b.last
	b.unanswered[call.Id] = answer
	b.out.add(call, false)
	return nil
}

func (b *bundle) deliver(answers []*proto.Answer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range answers {
		if answer := b.unanswered[a.GetId()]; answer != nil {
			delete(b.unanswered, a.GetId())
			answer <- a
		}
	}
}

// fail ends all calls. What ended the stream is the answer to none of them: a write may have
// happened though the status says that something was too large, or invalid.
func (b *bundle) fail(err error) {
	code := status.Code(err)
	if code != codes.Unavailable && code != codes.Canceled {
		code = codes.Internal
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.broken = status.Error(code, status.Convert(err).Message())
	for _, answer := range b.unanswered {
		close(answer)
	}
	b.unanswered = nil
}

func (b *bundle) close() {
	if b != nil {
		b.stop()
		b.wg.Wait()
	}
}
