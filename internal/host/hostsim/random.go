package hostsim

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

const ms = time.Millisecond

// dice make random choices. They are safe for concurrent use.
type dice struct{ *rand.Rand }

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

func newDice(seed uint64) dice { return dice{rand.New(&lockedSource{source: rand.NewPCG(seed, 0)})} }

// oneIn is never true for 0.
func (d dice) oneIn(n int) bool { return n > 0 && d.IntN(n) == 0 }

// upTo returns a positive duration.
func (d dice) upTo(limit time.Duration) time.Duration {
	return 1 + time.Duration(d.Int64N(int64(limit)+1))
}

// wait lets d pass, and reports whether ctx is still live.
func wait(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
