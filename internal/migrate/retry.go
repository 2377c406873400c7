package migrate

import (
	"context"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const (
	// maxRetries is the number of retries after a transient error, so that the restart of a member does not
	// abort a migration.
	maxRetries = 5
	// initialBackoff is the delay before the first retry. It doubles with each retry.
	initialBackoff = 250 * time.Millisecond
)

// retryable lists the transient errors. It includes an indeterminate outcome, which is safe to retry
// because every write in this package is conditional.
var retryable = []backend.Code{backend.NotReady, backend.NoQuorum, backend.UnknownOutcome}

// withRetry calls op, with the timeout applied to each attempt, and retries on the codes in retryable and
// also.
func withRetry[T any](ctx context.Context, timeout time.Duration, op func(context.Context) (T, error), also ...backend.Code) (T, error) {
	backoff := sleep.Backoff{Min: initialBackoff, Max: initialBackoff << maxRetries}
	for try := 0; ; try++ {
		v, err := withTimeout(ctx, timeout, op)
		code := backend.CodeOf(err)
		if err == nil || try == maxRetries || !slices.Contains(retryable, code) && !slices.Contains(also, code) {
			return v, err
		}
		if backoff.Wait(ctx) != nil {
			return v, err
		}
	}
}

func withTimeout[T any](ctx context.Context, timeout time.Duration, op func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return op(ctx)
}

// checkReachable fails, without retrying, if the backend does not respond. The limits and capabilities of
// an unreachable backend would only be guesses.
func checkReachable(ctx context.Context, b backend.Backend, timeout time.Duration) error {
	_, err := withTimeout(ctx, timeout, func(ctx context.Context) (*backend.ListResult, error) {
		return b.List(ctx, backend.ListQuery{Limit: 1})
	})
	return err
}
