package process

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// pollInterval is how often Wait checks its condition.
const pollInterval = 10 * time.Millisecond

// Wait polls condition until it returns nil. If ctx ends first, the error names
// what was awaited and wraps the condition's last error.
func Wait(ctx context.Context, what string, condition func(context.Context) error) error {
	return WaitEvery(ctx, pollInterval, what, condition)
}

// WaitEvery is like Wait with a custom poll interval.
func WaitEvery(ctx context.Context, interval time.Duration, what string, condition func(context.Context) error) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	last := errors.New("no check completed")
	for {
		if err := condition(ctx); err == nil {
			return nil
		} else if ctx.Err() == nil {
			last = err // otherwise err may only repeat that ctx has ended
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w; last error: %w", what, ctx.Err(), last)
		}
	}
}
