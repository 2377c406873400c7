package command

import (
	"os"
	"sync"
)

// hangup handles SIGHUP. For most commands, the signal means that the terminal was closed, and they exit.
// An agent reloads its configuration instead, unless it had a terminal and lost it.
type hangup struct {
	mu     sync.Mutex
	agent  bool
	reload func()
	// pending is set if a SIGHUP arrived before the agent was ready to reload.
	pending bool
	// terminal is set if the process had a controlling terminal when the agent started.
	terminal bool
}

// markAgent makes SIGHUP request a reload from now on. The request waits until onReload is called.
func (h *hangup) markAgent() {
	if h == nil {
		return // a test called run directly
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.agent, h.terminal = true, hasTerminal()
}

// onReload registers f as the reload function, and calls it at once if a SIGHUP is pending.
func (h *hangup) onReload(f func()) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reload = f
	if h.pending {
		f()
	}
}

// handle processes one SIGHUP and reports whether the process should exit.
func (h *hangup) handle() (ends bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.agent || h.terminal && !hasTerminal() {
		return true
	}
	if h.reload == nil {
		h.pending = true
		return false
	}
	h.reload()
	return false
}

// hasTerminal reports whether the process has a controlling terminal. /dev/tty cannot be opened after the
// terminal has been closed.
func hasTerminal() bool {
	f, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	f.Close() // never read or written
	return true
}
