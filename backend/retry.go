package backend

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// A retrier paces the attempts of Modify, Transact, Follow and Lead. Its pauses are random, so that rivals do not meet
// again.
type retrier struct{ backoff sleep.Backoff }

func newRetrier() *retrier {
	return &retrier{sleep.Backoff{Min: 2 * time.Millisecond, Max: 500 * time.Millisecond}}
}

// pause waits before the next attempt. It returns false if ctx has ended.
func (r *retrier) pause(ctx context.Context) bool {
	return sleep.For(ctx, r.next()) == nil && ctx.Err() == nil
}

// next returns the length of the next pause.
func (r *retrier) next() time.Duration {
	longest := r.backoff.Next()
	return longest - rand.N(longest/2)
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

// errOutwaited returns the error of a call whose context has ended while it waited for other callers in its process.
func errOutwaited(ctx context.Context, key string) error {
	return WithContextError(ctx, Errorf(NoQuorum, key, "the store did not serve this call and those before it in time; nothing was changed"))
}
