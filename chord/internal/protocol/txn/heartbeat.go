package txn

import (
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// beatsInTimeout is the number of heartbeats that a commit sends within Config.Timeout.
const beatsInTimeout = 8

// heartbeatCount returns the counter that shows whether a coordinator is alive. Nudges do not count,
// because readers add them even after the coordinator has died.
func heartbeatCount(beats, nudges uint64) uint64 {
	switch {
	case !holds(ruleSignsOfLife):
		return 0
	case !holds(ruleNudgeNoLife):
		return beats + nudges
	}
	return beats
}

// A heartbeater sends heartbeats for all transactions that a node is committing, so that no other node
// considers them abandoned, however many keys they have. It skips a commit that has made no progress since
// its last heartbeat. A node that reaches a status but not one of the keys would otherwise hold the other keys
// until its caller's deadline.
type heartbeater struct {
	mu      sync.Mutex
	commits map[*commit]bool
	// runningUntil is the time until which the heartbeat loop is assumed to be running. The loop is a
	// background call, and so may be lost.
	runningUntil time.Duration
}

// progressRegisters records each successful call as progress of a commit.
type progressRegisters struct {
	Registers
	commit *commit
}

func (p progressRegisters) Read(key string) (register.Value, error) {
	v, err := p.Registers.Read(key)
	return v, p.record(err)
}

func (p progressRegisters) Change(key string, c register.Change) (register.Result, error) {
	res, err := p.Registers.Change(key, c)
	return res, p.record(err)
}

func (p progressRegisters) Scan(q Range) (ScanResult, error) {
	res, err := p.Registers.Scan(q)
	return res, p.record(err)
}

func (p progressRegisters) record(err error) error {
	if err == nil {
		h := &p.commit.c.heartbeater
		h.mu.Lock()
		defer h.mu.Unlock()
		p.commit.progressed = true
	}
	return err
}

// heartbeatInterval returns the time between the heartbeats of a transaction.
func (c *Coordinator) heartbeatInterval() time.Duration { return c.timeout() / beatsInTimeout }

// startHeartbeat sends heartbeats for the commit until stop is called.
func (k *commit) startHeartbeat(r Registers) (stop func()) {
	h := &k.c.heartbeater
	h.mu.Lock()
	h.commits[k] = true
	h.mu.Unlock()
	k.ensureHeartbeat(r)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.commits, k)
	}
}

// ensureHeartbeat starts the heartbeat loop unless it is already running.
func (k *commit) ensureHeartbeat(r Registers) {
	h, now := &k.c.heartbeater, r.Now()
	h.mu.Lock()
	start := now >= h.runningUntil
	if start {
		h.runningUntil = now + 3*k.c.heartbeatInterval()
	}
	h.mu.Unlock()
	if start {
		r.Later(k.c.heartbeatLoop)
	}
}

// heartbeatLoop sends heartbeats for all commits in progress, as long as there are any.
func (c *Coordinator) heartbeatLoop(r Registers) {
	for i := range beatsInTimeout / 2 {
		if r.Sleep(c.heartbeatInterval()) != nil {
			if i == 0 {
				return // the node is stopping
			}
			break // this background call has timed out
		}
		due := c.heartbeater.due(r.Now(), c.heartbeatInterval())
		if due == nil {
			return
		}
		_ = r.Each(len(due), func(i int) error {
			due[i].sendHeartbeat(r)
			return nil
		})
	}
	r.Later(c.heartbeatLoop)
}

// due returns the commits that need a heartbeat. It returns nil only if no commit is in progress, which
// stops the loop.
func (h *heartbeater) due(now, interval time.Duration) []*commit {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.commits) == 0 {
		h.runningUntil = 0
		return nil
	}
	h.runningUntil = now + 3*interval
	due := []*commit{}
	for k := range h.commits {
		if now-k.lastBeat >= interval/2 && k.progressed {
			k.lastBeat, k.progressed = now, false
			due = append(due, k)
		}
	}
	slices.SortFunc(due, func(a, b *commit) int { return a.id.Compare(b.id) })
	return due
}

// sendHeartbeat sends one heartbeat. It ignores errors, because further heartbeats follow. It fails the
// attempt only if the status is ABORTED, because a missing status may mean that the commit has finished.
func (k *commit) sendHeartbeat(r Registers) {
	if st, err := changeStatus(r, k.id, register.Change{Kind: register.Beat}); err == nil && st.State == register.Aborted {
		k.fail(k.abortError(&st))
	}
}

// abortError returns the error for an attempt whose status st shows that it can no longer commit.
func (k *commit) abortError(st *register.Status) error {
	if st.State == register.Aborted && !st.By.IsZero() {
		return &Error{Kind: Conflict, Message: "the transaction was aborted by a conflicting transaction; try again", by: st.By}
	}
	k.allowRetry(true)
	return conflict("", "the transaction was aborted because it sent no heartbeat for "+k.c.timeout().String()+" or because a session that held one of its keys ended; try again")
}
