package chord

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

const (
	// restorers is how many keys are written, or deleted, at once: they share syncs and messages.
	restorers = 512
	// restorersBytes is how large they may be together, well below what a store lets wait.
	restorersBytes = 32 << 20
)

// crewed does what give hands out, several at once; size says how many bytes each has. It stops at
// the first error, when all that was begun is done.
func crewed[J any](ctx context.Context, give func(give func(J) error) error, size func(J) int, do func(context.Context, J) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	room := semaphore.NewWeighted(restorersBytes)
	takes := func(j J) int64 { return int64(min(size(j), restorersBytes)) }
	jobs := make(chan J)
	var wg sync.WaitGroup
	for range restorers {
		wg.Go(func() {
			for j := range jobs {
				if err := do(ctx, j); err != nil {
					stop(err)
				}
				room.Release(takes(j))
			}
		})
	}
	err := give(func(j J) error {
		if room.Acquire(ctx, takes(j)) != nil {
			return context.Cause(ctx)
		}
		select {
		case jobs <- j:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
	close(jobs)
	wg.Wait()
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}
