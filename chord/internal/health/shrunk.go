package health

import (
	"fmt"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// A ring from which a member has been removed looks healthy afterward, because all its members are alive. If only two
// are left, however, the next failure stops it. Members distinguish such a ring from one that was always
// small by the earlier configurations in their stores, so the problem outlasts a restart.

// MinTolerantMembers is the size of the smallest ring that tolerates a failure.
const MinTolerantMembers = reconfig.MinTolerantMembers

// shrinkage is the state that a member needs to detect that its ring has shrunk.
type shrinkage struct {
	// intended is the current value of Options.IntendedMembers.
	intended atomic.Int64
	// past caches the result of scanning the earlier configurations.
	past atomic.Pointer[ringHistory]
}

// ringHistory records whether the ring tolerated a failure at any time up to an epoch.
type ringHistory struct {
	epoch    uint64
	tolerant bool
}

// SetIntendedMembers changes Options.IntendedMembers at run time.
func (mon *Monitor) SetIntendedMembers(members int) { mon.shrinkage.intended.Store(int64(members)) }

// shrunkSize returns the number of members if the ring has become too small to tolerate a failure and the
// operator has not accepted that size. Otherwise it returns 0.
func (mon *Monitor) shrunkSize() int {
	st := mon.core.State()
	if st == nil || mon.core.Store == nil {
		return 0
	}
	conf := st.Placement.Configuration()
	members, intended := len(conf.New.Members), int(mon.shrinkage.intended.Load())
	if members >= MinTolerantMembers || intended > 0 && members >= intended || !mon.wasTolerant(conf) {
		return 0
	}
	return members
}

// wasTolerant reports whether the ring has ever tolerated a failure. The new side of a joint configuration
// does not count, since the change may have been rolled back.
func (mon *Monitor) wasTolerant(conf *ring.Configuration) bool {
	var past ringHistory
	if known := mon.shrinkage.past.Load(); known != nil {
		past = *known
	}
	if past.tolerant || past.epoch >= conf.Epoch {
		return past.tolerant
	}
	chain, err := mon.core.Store.Chain(past.epoch, store.MaxChain)
	if err != nil {
		return false // the node reports a failed store elsewhere
	}
	for _, c := range chain {
		past.tolerant = past.tolerant || c.Sides()[0].Faults() > 0
	}
	past.epoch = conf.Epoch
	mon.shrinkage.past.Store(&past)
	return past.tolerant
}

// shrunkProblems describes a ring that has shrunk.
func (mon *Monitor) shrunkProblems() []problem.Problem {
	members := mon.shrunkSize()
	if members == 0 {
		return nil
	}
	left := fmt.Sprintf("%d members and cannot tolerate a failure", members)
	if members == 1 {
		left = "1 member, which holds the only copy of each key"
	}
	return []problem.Problem{problem.RingShrunk.New("the ring has shrunk to %s. Add members until there are %d. "+
		"If this size is intended, set intended_members = %d at each member "+
		"(an agent applies it on SIGHUP, a plugin when its host restarts)",
		left, MinTolerantMembers, members)}
}

// updateShrunkGauge publishes whether the ring has shrunk.
func (mon *Monitor) updateShrunkGauge() {
	if m := mon.core.Metrics; m != nil {
		m.SetGauge([]string{"ring", "shrunk"}, float32(min(mon.shrunkSize(), 1)))
	}
}
