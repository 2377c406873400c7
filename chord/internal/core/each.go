package core

import (
	"sync"
	"time"
)

const (
	// ForEach starts with minWorkers and grows up to maxWorkers on links with high latency. On a single
	// machine, more workers only slow down each other and other callers.
	minWorkers = 8
	maxWorkers = 512
)

// ForEach calls f concurrently for 0 to n-1, and returns the error with the lowest index. No call starts
// after one has failed.
func ForEach(n int, f func(i int) error) error { return forEach(n, minWorkers, f) }

// ForEachAtOnce is like ForEach, but starts all calls at once, unless there are more than limit. It suits
// calls that a caller is waiting for, and that spend their time on the network.
func ForEachAtOnce(n, limit int, f func(i int) error) error {
	if n > limit {
		return ForEach(n, f)
	}
	return forEach(n, limit, f)
}

func forEach(n, workers int, f func(i int) error) error {
	e := &workerPool{f: f, errs: make([]error, n)}
	e.workers = min(max(n, 1), workers)
	e.wg.Add(e.workers)
	for range e.workers - 1 {
		go e.work()
	}
	e.work() // the caller's stack has already grown
	e.wg.Wait()
	for _, err := range e.errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// workerPool runs calls with adaptive concurrency: it adds workers as long as the calls do not slow down.
// That hides network latency, but hardly affects other callers when the CPU or the disk is the bottleneck.
type workerPool struct {
	f    func(i int) error
	errs []error
	wg   sync.WaitGroup

	mu     sync.Mutex
	next   int
	failed bool
	// calls and elapsed are the number and total duration of the calls since the pool last considered
	// growing. fastest is the duration of the fastest call overall.
	workers          int
	calls            int
	elapsed, fastest time.Duration
}

func (e *workerPool) work() {
	defer e.wg.Done()
	for {
		e.mu.Lock()
		i := e.next
		e.next++
		stop := e.failed || i >= len(e.errs)
		e.mu.Unlock()
		if stop {
			return
		}
		began := time.Now()
		e.errs[i] = e.f(i)
		for range e.recordCall(time.Since(began), e.errs[i] != nil) {
			go e.work()
		}
	}
}

// recordCall records a finished call, and returns how many workers to add.
func (e *workerPool) recordCall(took time.Duration, failed bool) (more int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.failed = e.failed || failed
	if e.fastest == 0 || took < e.fastest {
		e.fastest = took
	}
	e.elapsed += took
	if e.calls++; e.calls < e.workers {
		return 0
	}
	if e.elapsed < e.fastest*time.Duration(e.calls)*5/2 && !e.failed {
		more = max(0, min(e.workers/2, maxWorkers-e.workers, len(e.errs)-e.next))
	}
	e.calls, e.elapsed = 0, 0
	e.workers += more
	e.wg.Add(more)
	return more
}
