package membership

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
)

// pacer limits the effect of copying on request latency. If a rate is set, it enforces that rate. Otherwise
// the copier sleeps for a multiple of the time that it worked, so that it takes the same small share of a
// slow machine as of a fast one.
type pacer struct {
	rate      *atomic.Int64 // the configured bytes per second; 0 paces by sleeping
	limitRate int64         // the rate that limit was built for
	limit     *rate.Limiter // nil when pacing by sleeping
	since     time.Time     // when the current unit of work began
}

const (
	// sleepFactor is the ratio of sleep to work. maxSleep caps the sleep, because time spent waiting for an
	// unresponsive member is not work.
	sleepFactor = 6
	maxSleep    = 250 * time.Millisecond
)

func newPacer(bytesPerSecond *atomic.Int64) *pacer {
	return &pacer{rate: bytesPerSecond, since: time.Now()}
}

// spend paces the copy after a unit of work that moved n bytes. With fullSpeed, only a configured rate
// applies. The unit may include a round trip, which is not work. spend is not safe for concurrent use.
func (p *pacer) spend(ctx context.Context, n int, fullSpeed bool, roundTrip time.Duration) error {
	if now := p.rate.Load(); now != p.limitRate {
		if p.limitRate, p.limit = now, nil; now > 0 {
			p.limit = core.NewLimiter(int(now))
		}
	}
	if p.limit != nil {
		return core.Throttle(ctx, p.limit, n)
	}
	if worked := time.Since(p.since) - roundTrip; !fullSpeed && worked > 0 {
		if err := core.Sleep(ctx, min(sleepFactor*worked, maxSleep)); err != nil {
			return err
		}
	}
	p.since = time.Now()
	return nil
}
