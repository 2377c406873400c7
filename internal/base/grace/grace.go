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
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		timer := time.AfterFunc(period, cancel)
		context.AfterFunc(extended, func() { timer.Stop() })
	})
	return extended, func() {
		stop()
		cancel()
	}
}
