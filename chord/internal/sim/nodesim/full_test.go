//go:build nodesim

package nodesim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
)

// changeBound is the time within which a ring change finishes or is rolled back, while the old members have a quorum.
var changeBound = reconfig.DefaultTimeouts.StallTimeout + time.Minute

// fullScenario keeps disks full while members stop, join and leave.
func fullScenario(c *callers) {
	c.reap = 8 * time.Second
	c.form(pick("---", "---", "---", "abc", "----", "-----", "aabbc"), oneIn(3))
	c.start()
	time.Sleep(rand.N(stormTime / 4))
	members := c.members()
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	event := pick("maintenance", "maintenance", "larger machine", "leave", "storm")
	full := members[:1]
	if event == "larger machine" || oneIn(4) {
		full = members[:pick(len(members)/2+1, len(members))]
	}
	c.logf("FULL %v, and then: %s", full, event)
	for _, m := range full {
		defer m.keepFull()()
	}
	time.Sleep(calmTime)

	other := members[len(members)-1]
	switch event {
	case "maintenance":
		c.judgeMaintenance(other)
	case "larger machine":
		c.judgeMove(full[0])
	case "leave":
		c.judgeLeave(other)
	case "storm":
		c.stormDuring(func() { c.add(other.zone).start() })
	}
	c.judgeChangeEnds()
}

// grows reports why no running node can store a new key.
func (w *world) grows() error {
	key := fmt.Sprint("grows/", w.now())
	return errOf(pick(w.running()...).proc.node.Put(within(callBound), key, []byte("new"), backend.PutOptions{}))
}

// judgeMaintenance stops a member for longer than the ring waits for it. If health said that it could be spared, writes must
// go on. They must work as before once it is back.
func (w *world) judgeMaintenance(m *machine) {
	worked := w.grows() == nil
	spare := *pick(w.running()...).proc.node.Health().MayFail > 0
	heal := m.inject(pick(shutdown, powerLoss))
	time.Sleep(w.reap + calmTime + rand.N(stormTime))
	if spare {
		w.await("health", callBound, w.grows)
	}
	if names := w.configuration().Names(); len(names) < 3 {
		w.failf("progress", "the ring is removing %s, which leaves only %v", m, names)
	}
	heal()
	if worked {
		w.await("progress", recoveryBound, w.grows)
	}
}

// judgeMove replaces a full member with one that has room.
func (w *world) judgeMove(old *machine) {
	larger := w.add(old.zone)
	larger.start()
	w.await("progress", recoveryBound, func() error {
		w.confirmZones()
		if s := larger.proc.node.Health(); !s.Ready() {
			return fmt.Errorf("%s is not ready: %s", larger, s.Change)
		}
		return nil
	})
	w.judgeLeave(old)
}

// judgeLeave requires that a leave, whether or not it finishes, takes no quorum with room away for long.
func (w *world) judgeLeave(m *machine) {
	worked := w.grows() == nil
	m.leave()
	if worked {
		w.await("progress", changeBound, w.grows)
	}
}

// judgeChangeEnds requires that the current ring change, if there is one, ends.
func (w *world) judgeChangeEnds() {
	w.await("progress", recoveryBound, func() error {
		if slices.ContainsFunc(w.others(), func(m *machine) bool { return !m.up() }) {
			return errors.New("some machines are not running")
		}
		if w.configuration() == nil {
			return errors.New("no node has loaded its configuration")
		}
		return nil
	})
	joint := w.configuration()
	w.await("progress", changeBound, func() error {
		if joint.Joint() && w.configuration().Epoch == joint.Epoch {
			return fmt.Errorf("epoch %d has not ended: %s", joint.Epoch, pick(w.running()...).proc.node.Health().Change)
		}
		return nil
	})
}
