package strain

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	keys      = 20_000
	opTimeout = time.Second
	// backoff is the mean time that a caller waits after a failed operation.
	backoff = time.Second
	// success is the code of an operation that did not fail.
	success backend.Code = 0
)

type operation func(ctx context.Context, b backend.Backend) error

// randomValue returns 256 bytes that do not compress.
func randomValue() []byte {
	value := make([]byte, 0, 256)
	for len(value) < cap(value) {
		value = binary.LittleEndian.AppendUint64(value, rand.Uint64())
	}
	return value
}

func randomKey() string { return fmt.Sprintf("keys/%059d", rand.N(keys)) }

func put(ctx context.Context, b backend.Backend) error {
	_, err := b.Put(ctx, randomKey(), randomValue(), backend.PutOptions{})
	return err
}

func get(ctx context.Context, b backend.Backend) error {
	_, err := b.Get(ctx, randomKey(), backend.GetOptions{})
	return err
}

// call is runCallers for the default duration and without think time.
func (b *bench) call(ctx context.Context, callers int, apis []backend.Backend, op operation) result {
	return runCallers(ctx, b.duration, 0, callers, apis, op)
}

// runCallers measures closed-loop callers, spread over apis, for duration.
// Before that, the callers start one by one during a ramp-up of half the
// duration. thinkTime is the mean pause between a caller's operations.
//
// Unlike measure.Load, it treats errors as results, and thousands of callers
// share one histogram per error code.
func runCallers(ctx context.Context, duration, thinkTime time.Duration, callers int, apis []backend.Backend, op operation) result {
	rampUp := duration / 2
	running, stop := context.WithTimeout(ctx, rampUp+duration)
	defer stop()
	measureFrom := time.Now().Add(rampUp)
	r := result{elapsed: duration}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			measure.Sleep(running, rampUp*time.Duration(i)/time.Duration(callers))
			for running.Err() == nil {
				start := time.Now()
				opCtx, cancel := context.WithTimeout(ctx, opTimeout)
				code := backend.CodeOf(op(opCtx, apis[i%len(apis)]))
				cancel()
				if now := time.Now(); now.After(measureFrom) && running.Err() == nil {
					mu.Lock()
					r.latency(code).Record(now.Sub(start))
					mu.Unlock()
				}
				if code != success {
					measure.Sleep(running, rand.N(2*backoff))
				} else if thinkTime > 0 {
					measure.Sleep(running, rand.N(2*thinkTime))
				}
			}
		})
	}
	wg.Wait()
	return r
}

// result holds the latencies that callers saw, by outcome.
type result struct {
	byCode  map[backend.Code]*measure.Histogram
	elapsed time.Duration
}

// latency returns the histogram for an outcome, creating it if necessary.
func (r *result) latency(code backend.Code) *measure.Histogram {
	if r.byCode == nil {
		r.byCode = map[backend.Code]*measure.Histogram{}
	}
	if r.byCode[code] == nil {
		r.byCode[code] = &measure.Histogram{}
	}
	return r.byCode[code]
}

// add merges a measurement from another period into r.
func (r *result) add(other result) {
	for code, h := range other.byCode {
		r.latency(code).Merge(h)
	}
	r.elapsed += other.elapsed
}

// rate returns how many operations per second had an outcome.
func (r result) rate(code backend.Code) float64 {
	if r.byCode[code] == nil {
		return 0
	}
	return float64(r.byCode[code].Count()) / r.elapsed.Seconds()
}

// backingOff returns the mean number of callers that were waiting after a rejection.
func (r result) backingOff() int { return int(r.rate(backend.NotReady) * backoff.Seconds()) }

func (r result) String() string {
	s := fmt.Sprintf("%5.0f ops/s", r.rate(success))
	for _, code := range slices.Sorted(maps.Keys(r.byCode)) {
		h := r.byCode[code]
		if code != success {
			s += fmt.Sprintf("; %d %v (%.0f/s)", h.Count(), code, r.rate(code))
		}
		s += fmt.Sprintf(", p50 %.1f ms, p99 %.1f ms", measure.Millis(h.Percentile(50)), measure.Millis(h.Percentile(99)))
	}
	return s
}
