package command

import (
	"context"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pipeCheckInterval is how often untilOutputCloses checks the pipe.
const pipeCheckInterval = 250 * time.Millisecond

// untilOutputCloses returns a context that is canceled with the cause syscall.EPIPE when w is a pipe whose
// reader has exited. A pipeline such as "kv watch | head -1" would otherwise run until the next write. Until
// stop is called, a write to such a pipe fails with syscall.EPIPE instead of killing the process.
func untilOutputCloses(ctx context.Context, w io.Writer) (_ context.Context, stop func()) {
	f, ok := w.(*os.File)
	if !ok {
		return ctx, func() {}
	}
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	ctx, cancel := context.WithCancelCause(ctx)
	fds := []unix.PollFd{{Fd: int32(f.Fd())}}
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(pipeCheckInterval); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			if _, err := unix.Poll(fds, 0); err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0 {
				cancel(syscall.EPIPE)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		wg.Wait()
		signal.Stop(broken)
	}
}
