package core

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// Polling intervals of a node's background loops. The loops align their timers with package tick.
const (
	// BusyInterval applies while a loop has work in progress.
	BusyInterval = 200 * time.Millisecond
	// IdleInterval applies otherwise.
	IdleInterval = 500 * time.Millisecond
)

// ReconfigPollInterval is the polling interval of callers that wait for a ring change.
const ReconfigPollInterval = 50 * time.Millisecond

// InspectTimeout bounds a request to inspect a key at one owner.
const InspectTimeout = 2 * time.Second

// PageTimeout bounds one request for a page of keys or cells.
const PageTimeout = 10 * time.Second

// Sleep waits for d. If ctx ends first, it returns the context's error.
func Sleep(ctx context.Context, d time.Duration) error { return sleep.For(ctx, d) }

// WithDeadline ensures that ctx has a deadline, which calls over the mesh require.
func WithDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Hour)
}

// TimeLeft returns the time until the deadline of ctx, or 0 if it has none.
func TimeLeft(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return max(time.Until(deadline), time.Millisecond)
}
