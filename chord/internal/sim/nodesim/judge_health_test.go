//go:build nodesim

package nodesim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// healthBound is the time within which health must agree with what callers experience.
const healthBound = time.Minute

// experience reports why a caller cannot write a value of several packets, or list. It gives up on a call that
// hangs in the disk.
func (m *machine) experience() error {
	if !m.up() {
		return errors.New("it is not running")
	}
	n, result := m.proc.node, make(chan error, 1)
	go func() {
		err := errOf(n.Put(within(callBound), "serves/"+m.name, make([]byte, 3000), backend.PutOptions{}))
		if err == nil {
			err = m.serves()
		}
		result <- err
	}()
	select {
	case err := <-result:
		return err
	case <-time.After(2*callBound + lateBound):
		return errors.New("the call hangs")
	}
}

// conditionOf returns what a status says about a member.
func conditionOf(s *ringadmin.Status, m *machine) string {
	for _, u := range *cmp.Or(s.Unhealthy, new([]ringadmin.MemberCondition)) {
		if u.Name == m.name {
			return u.Condition
		}
	}
	return ""
}

// judgeCleanHealth requires that a ring without faults reports none.
func (w *world) judgeCleanHealth() {
	for _, m := range w.running() {
		w.await("health", healthBound, func() error {
			if s := m.proc.node.Health(); !s.Ready() || s.Unhealthy != nil || *s.MayFail < w.configuration().New.Faults() {
				return fmt.Errorf("%s reports a fault in a healthy ring: %q, %v", m, s.NotReady, s.Unhealthy)
			}
			return nil
		})
	}
}

// judgeHealth requires that the healthy nodes are ready and do not blame each other, and that the reports about
// the sick member match what its callers get.
func (w *world) judgeHealth(healthy []*machine) {
	for _, m := range healthy {
		w.await("health", healthBound, func() error {
			s := m.proc.node.Health()
			if !s.Ready() || !s.Quorum || slices.ContainsFunc(healthy, func(o *machine) bool { return conditionOf(s, o) != "" }) {
				return fmt.Errorf("the healthy %s reports %q, %v", m, s.NotReady, s.Unhealthy)
			}
			return nil
		})
	}
	for _, sick := range w.others(healthy...) {
		w.await("health", healthBound, func() error { return sick.compareHealth(healthy) })
	}
}

// compareHealth reports how the health of a member differs from the outcome of a call to it.
func (m *machine) compareHealth(observers []*machine) error {
	err, s := m.experience(), &ringadmin.Status{}
	if m.up() {
		s = m.proc.node.Health()
	}
	m.w.logf("health of %s: ready %v, %v; its caller gets %v", m, s.Ready(), s.Unhealthy, err)
	member := slices.Contains(m.w.members(), m)
	switch {
	case err == nil && member && !s.Ready() && conditionOf(s, m) == "":
		return fmt.Errorf("%s serves, but reports %q", m, s.NotReady)
	case err == nil:
		return nil
	case s.Ready():
		return fmt.Errorf("%s is ready, but its caller gets: %w", m, err)
	case member && !slices.ContainsFunc(observers, func(o *machine) bool { return conditionOf(o.proc.node.Health(), m) != "" }):
		return fmt.Errorf("no node names %s, whose caller gets: %w", m, err)
	}
	return nil
}

// judgeHealthWithoutQuorum requires that idle nodes notice the loss of the data path, and its return.
func (w *world) judgeHealthWithoutQuorum() {
	if len(w.members()) == 1 {
		return
	}
	heal := pick(w.running()...).inject(blockedMesh)
	time.Sleep(healthBound / 2)
	for _, m := range w.running() {
		if s := m.proc.node.Health(); s.Ready() || s.Quorum || *s.MayFail >= 0 || s.Alive != s.Members {
			w.failf("health", "without the mesh, %s reports ready %v, quorum %v, %v", m, s.Ready(), s.Quorum, s.Unhealthy)
		}
	}
	heal()
	w.judgeCleanHealth()
}

// judgeJoinBesideBadDisk requires that a new member becomes ready without waiting for a member whose disk is known
// to be stalled or very slow.
func (w *world) judgeJoinBesideBadDisk() {
	if w.configuration().New.Faults() == 0 {
		return
	}
	sick := pick(w.members()...)
	defer sick.inject(pick(stall, verySlowDisk))()
	w.await("health", 2*healthBound, func() error {
		if m := pick(w.others(sick)...); setBoth(within(callBound), m.proc.node, fmt.Sprint("join/", w.now()), nil) != nil || conditionOf(m.proc.node.Health(), sick) == "" {
			return fmt.Errorf("%s does not serve, or does not name %s", m, sick)
		}
		return nil
	})
	joiner := w.add(pick(w.members()...).zone)
	joiner.baseLevel, joiner.level = sick.baseLevel, sick.level
	joiner.start()
	w.await("progress", 45*time.Second, func() error {
		if s := joiner.proc.node.Health(); !s.Ready() {
			return fmt.Errorf("%s is not ready: %s", joiner, s.Change)
		}
		return nil
	})
}
