package command

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// feedsPerTimeout is how often the watchdog is fed within its timeout.
const feedsPerTimeout = 4

// watchdog tells systemd that the agent responds, from before its store opens until it exits.
type watchdog struct {
	// ping is nil until the node has started. It hangs if the node does.
	ping atomic.Pointer[func()]
	stop func()
}

// startWatchdog passes a message to notify several times per timeout, or never if that is 0.
func startWatchdog(timeout time.Duration, notify func(message string)) *watchdog {
	ctx, cancel := context.WithCancel(context.Background())
	var feeding sync.WaitGroup
	w := &watchdog{stop: func() {
		cancel()
		feeding.Wait()
	}}
	if timeout == 0 {
		return w
	}
	feeding.Go(func() {
		for ctx.Err() == nil {
			notify(w.message(timeout))
			select {
			case <-time.After(timeout / feedsPerTimeout):
			case <-ctx.Done():
			}
		}
	})
	return w
}

func (w *watchdog) message(timeout time.Duration) string {
	ping := w.ping.Load()
	if ping == nil { // systemd would kill a long start after TimeoutStartSec, again and again
		return fmt.Sprintf("%s\nEXTEND_TIMEOUT_USEC=%d", daemon.SdNotifyWatchdog, timeout.Microseconds())
	}
	(*ping)()
	return daemon.SdNotifyWatchdog
}

// watch makes each further message wait for ping.
func (w *watchdog) watch(ping func()) { w.ping.Store(&ping) }
