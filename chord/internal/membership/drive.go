package membership

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// fastPollPeriod is how long the reconfigurer polls at core.BusyInterval after a change was requested or
// the ring has changed.
const fastPollPeriod = 5 * time.Second

// run drives ring changes until the node stops.
func (r *Reconfigurer) run() {
	logged := ""
	for fastUntil := fastPollPeriod; ; {
		r.configureACLs()
		err := r.step()
		r.mu.Lock()
		reason := r.waitReason
		if err != reconfig.ErrNotDue {
			reason = ""
			if err != nil {
				reason = err.Error()
			}
		}
		r.waitReason = reason
		r.mu.Unlock()
		if reason != logged && r.core.Context().Err() == nil {
			if logged = reason; errors.As(err, new(wrongZoneError)) {
				r.core.Log.Error("cannot join the ring", "error", err)
			} else if reason != "" {
				r.core.Log.Info("ring change is waiting", "reason", reason)
			}
		}
		interval := core.IdleInterval
		waitsForOperator := errors.As(err, new(*reconfig.Unconfirmed))
		if err != nil && !waitsForOperator || r.core.Uptime() < fastUntil || r.changing() {
			interval = core.BusyInterval
		}
		r.driver.Down.BeginWait(time.Now())
		select {
		case <-r.kick:
			fastUntil = r.core.Uptime() + fastPollPeriod
		case <-tick.Next(interval):
		case <-r.core.Context().Done():
			r.stopCopy()
			return
		}
	}
}

func (r *Reconfigurer) wake() {
	select {
	case r.kick <- struct{}{}:
	default:
	}
}

// WaitingFor describes what the current ring change is waiting for, or why this node cannot catch up with
// the ring. It returns "" if there is nothing to report.
func (r *Reconfigurer) WaitingFor() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if st := r.core.State(); r.waitReason == "" && r.catchUpError == "" && st != nil && st.Placement.Configuration().Joint() {
		return fmt.Sprintf("ring change in progress (joint epoch %d)", st.Placement.Configuration().Epoch)
	}
	return cmp.Or(r.waitReason, r.catchUpError)
}

// changing reports whether the ring is changing or this node has yet to join one.
func (r *Reconfigurer) changing() bool {
	st := r.core.State()
	return st == nil || st.Placement.Configuration().Joint() || !st.Member && r.core.Role == mesh.RoleMember
}

func (r *Reconfigurer) step() error {
	st := r.core.State()
	if st == nil || r.core.Context().Err() != nil { // a member that was removed must not ask to join
		return nil
	}
	conf := st.Placement.Configuration()
	if !st.Member {
		r.stopCopy()
		if r.Departing() {
			return r.finishDeparture(conf)
		}
		if r.core.Role == mesh.RoleMember && !r.Leaving() {
			return r.requestJoin(conf)
		}
		r.pollUnconfirmed(conf)
		return nil
	}
	if conf.Joint() {
		r.startCopy(st)
	} else {
		r.stopCopy()
	}
	if r.gathering() && !conf.Joint() {
		return reconfig.ErrNotDue
	}
	// The member whose turn it is polls the others, and reads and writes the register. A joiner has to
	// discover the ring and connect before it can ask. Only Step reads these timeouts.
	trips := r.core.Peers.RoundTrips()
	r.driver.TurnDelay = trips.Extend(reconfig.DefaultTimeouts.TurnDelay, 2+decideTrips)
	r.driver.JoinBatchDelay = trips.Extend(reconfig.DefaultTimeouts.JoinBatchDelay, 2)
	return r.driver.Step(stepEnv{r})
}

// startCopy starts copying for the joint configuration of st, unless that copy has already started.
func (r *Reconfigurer) startCopy(st *core.RingState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.copier != nil && r.copier.st == st {
		return
	}
	if r.copier != nil {
		r.copier.cancel()
	}
	r.copier = startKeyCopier(r, st)
}

func (r *Reconfigurer) stopCopy() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.copier != nil {
		r.copier.cancel()
		r.copier = nil
	}
}

// copierFor returns the copier for the configuration of st, or nil.
func (r *Reconfigurer) copierFor(st *core.RingState) *keyCopier {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.copier == nil || r.copier.st != st {
		return nil
	}
	return r.copier
}

// onEntered is called after the node has moved from one configuration to the next.
func (r *Reconfigurer) onEntered(from, to *core.RingState) {
	before, now := from.Placement.Configuration(), to.Placement.Configuration()
	if to.Member && now.Joint() {
		r.startCopy(to)
	}
	r.mu.Lock()
	r.waitReason = ""
	r.mu.Unlock()
	r.driver.Entered(time.Now(), before, now)
	r.wake()
	if now.Forced && r.endsMembership(before, now) && !r.driver.Leaving() { // otherwise see finishDeparture
		r.core.FailRemoved(removedReason)
	}
}
