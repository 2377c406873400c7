package scheduler

import "sync"

// GCPercent is the garbage collection target for a process that only runs simulations. They have a small
// live heap and allocate heavily, so with the default of 100 the collector takes nearly a third of the
// time.
const GCPercent = 800

// EachSeed runs count seeds from first on, two at a time, and passes each result to done. Calls to done are
// serialized.
func EachSeed[R any](first, count uint64, run func(seed uint64) (R, error), done func(seed uint64, res R, err error)) {
	var mu sync.Mutex
	next := first
	var workers sync.WaitGroup
	for range 2 {
		workers.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			for next < first+count {
				seed := next
				next++
				mu.Unlock()
				res, err := run(seed)
				mu.Lock()
				done(seed, res, err)
			}
		})
	}
	workers.Wait()
}
