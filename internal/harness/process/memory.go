package process

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/procfs"
)

// Memory returns the anonymous resident memory of a process, in bytes. Mapped files are excluded because
// the kernel can evict them. It requires Linux.
func Memory(pid int) (int64, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	status, err := p.NewStatus()
	if err != nil {
		return 0, err
	}
	if status.RssAnon == 0 { // the status of a zombie has no memory fields
		return 0, fmt.Errorf("process %d reports no RssAnon", pid)
	}
	return int64(status.RssAnon), nil
}

// BytesRead returns what a process has read from files and sockets, including from the page cache, but not from
// mapped files.
func BytesRead(pid int) (uint64, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	counts, err := p.IO()
	return counts.RChar, err
}

// memoryPollInterval is how often Peak samples memory usage.
const memoryPollInterval = 20 * time.Millisecond

// Peak starts sampling the memory of processes. The returned function stops sampling and reports the
// highest usage of any one process.
func Peak(pids ...int) (end func() (int64, error)) {
	var peak int64
	var failed error
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(memoryPollInterval)
		defer tick.Stop()
		for last := false; failed == nil; {
			for _, pid := range pids {
				n, err := Memory(pid)
				failed = errors.Join(failed, err)
				peak = max(peak, n)
			}
			if last {
				return
			}
			select {
			case <-tick.C:
			case <-stop:
				last = true
			}
		}
	})
	return func() (int64, error) {
		close(stop)
		wg.Wait()
		return peak, failed
	}
}
