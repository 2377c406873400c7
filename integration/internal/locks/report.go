package locks

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

const (
	// finalCheckTimeout is how long an abandoned lock may stay locked beyond its TTL and lock delay.
	finalCheckTimeout = 10 * time.Second
	// maxProblems is the maximum number of violations that Judge reports.
	maxProblems = 10
)

// Report summarizes a run.
type Report struct {
	// Ended is when Stop was called.
	Ended time.Duration

	locks *Locks
}

// Stop stops the clients, waits for the operations in progress, and returns a report.
func (l *Locks) Stop() *Report {
	ended := l.Now()
	l.Crew.Stop()
	return &Report{Ended: ended, locks: l}
}

// String summarizes the report on one line.
func (r *Report) String() string {
	n := r.locks.count
	return fmt.Sprintf("%d locks acquired in %.1f s, longest wait %.1f s; %d unlocked, %d sessions destroyed, %d holders vanished, %d froze; %d fences; %d writes under a lost lock, %d of them rejected; %d writes with check-session, %d more rejected",
		n.taken, r.Ended.Seconds(), n.wait.Seconds(), n.unlocked, n.destroyed, n.vanished, n.frozen, n.fences, n.stale, n.refused, n.checked, n.checkFailed)
}

// Judge acquires each lock at each of the given targets and reads all ledgers there. It returns an error if
// these or the earlier operations violate a guarantee. All targets must be serving.
func (r *Report) Judge(ctx context.Context, targets ...crew.Target) error {
	l := r.locks
	var problems []string
	for lock := range l.cfg.Locks {
		wait := l.cfg.TTL + l.cfg.TTL/64 + l.cfg.Delay + finalCheckTimeout
		for _, at := range targets {
			if err := l.cycle(ctx, lock, at, wait); err != nil {
				problems = append(problems, err.Error())
			}
			wait = finalCheckTimeout // the sessions of vanished holders have expired by now
			for n := range l.cfg.Ledger {
				if err := l.read(at, ledgerKey(lock, n)); err != nil {
					problems = append(problems, fmt.Sprintf("final check: get of %q at %s: %v", ledgerKey(lock, n), at.Name, err))
				}
			}
		}
	}
	problems = append(problems, l.Wrong()...)
	if over := len(problems) - maxProblems; over > 0 {
		problems = append(problems[:maxProblems], fmt.Sprintf("and %d more", over))
	}
	if err := judge.Check(l.history.Operations()); err != nil {
		problems = append(problems, err.Error())
	}
	if len(problems) > 0 {
		return errors.New(strings.Join(problems, "\n"))
	}
	return nil
}

// cycle acquires a lock and releases it.
func (l *Locks) cycle(ctx context.Context, lock int, at crew.Target, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	start := l.Now()
	held, err := at.Backend.(backend.Locker).Lock(ctx, backend.LockOptions{Key: lockKey(lock), Own: backend.SessionOptions{TTL: l.cfg.TTL}})
	if err != nil {
		return fmt.Errorf("final check: could not acquire lock %d at %s within %v: %w", lock, at.Name, wait, err)
	}
	h := &hold{Lock: held, lock: lock, client: l.cfg.Clients, member: at.Name, at: l.Now()}
	l.recordHold(h, h.at-start)
	l.markReleased(h)
	if err := held.Unlock(ctx); err != nil {
		return fmt.Errorf("final check: could not release lock %d at %s: %w", lock, at.Name, err)
	}
	return nil
}
