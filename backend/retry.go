package backend

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// A retrier paces the attempts of Modify, Follow and Lead. Its pauses are random, so that rivals do not meet again.
type retrier struct{ backoff sleep.Backoff }

func newRetrier() *retrier {
	return &retrier{sleep.Backoff{Min: 2 * time.Millisecond, Max: 500 * time.Millisecond}}
}

// pause waits before the next attempt. It returns false if ctx has ended.
func (r *retrier) pause(ctx context.Context) bool {
	longest := r.backoff.Next()
	return sleep.For(ctx, longest-rand.N(longest/2)) == nil && ctx.Err() == nil
}

// isTemporary reports whether a call has failed without any effect, and may succeed if it is repeated.
func isTemporary(err error) bool {
	switch CodeOf(err) {
	case Conflict, TxnConflict, NoQuorum, NotReady:
		return true
	}
	return false
}

// retryIdempotent repeats a call that is safe to repeat until it succeeds, fails for good, or ctx ends.
func retryIdempotent[T any](ctx context.Context, call func() (T, error)) (T, error) {
	r := newRetrier()
	for {
		v, err := call()
		mayPass := isTemporary(err) || CodeOf(err) == UnknownOutcome
		if !mayPass || !r.pause(ctx) {
			return v, WithContextError(ctx, err)
		}
	}
}

// getPatiently reads a key, and waits out an outage.
func getPatiently(ctx context.Context, b Backend, key string) (*Entry, error) {
	return retryIdempotent(ctx, func() (*Entry, error) { return b.Get(ctx, key, GetOptions{}) })
}
