package sleep

import (
	"context"
	"time"
)

// A Backoff paces the attempts of a retry loop. Its first pause is Min, and each further one is twice as long, up
// to Max.
type Backoff struct {
	Min, Max time.Duration

	last time.Duration
}

// Next returns the next pause, for a caller that waits in its own way.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.Min), b.Max)
	return b.last
}

// Wait waits for the next pause. If ctx ends first, it returns the context's error.
func (b *Backoff) Wait(ctx context.Context) error { return For(ctx, b.Next()) }

// Reset makes the next pause Min again.
func (b *Backoff) Reset() { b.last = 0 }
