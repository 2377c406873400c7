// Package grace lets a write that has begun outlast its caller's context, so that the caller learns its outcome.
package grace

import (
	"context"
	"time"
)

const (
	// Write is the grace period of a write whose caller can find out later whether it has taken effect.
	Write = time.Second
	// Pop is the grace period of a delete whose value exists nowhere else afterward.
	Pop = 5 * time.Second
)

// Extend returns a context with the values of ctx that ends period after ctx does. If ctx has ended already, nothing
// should begin, and the result has ended too.
func Extend(ctx context.Context, period time.Duration) (context.Context, context.CancelFunc) {
	if ctx.Err() != nil {
		return ctx, func() {}
	}
	extended, cancel := withLaterDeadline(ctx, period)
	stop := context.AfterFunc(ctx, func() {
		if _, expires := extended.Deadline(); !expires || ctx.Err() == context.Canceled {
			timer := time.AfterFunc(period, cancel)
			context.AfterFunc(extended, func() { timer.Stop() })
		}
	})
	return extended, func() {
		stop()
		cancel()
	}
}

// withLaterDeadline detaches ctx, but keeps a deadline, so that a store that misses it is not taken for canceled.
func withLaterDeadline(ctx context.Context, period time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(period))
	}
	return context.WithCancel(context.WithoutCancel(ctx))
}
