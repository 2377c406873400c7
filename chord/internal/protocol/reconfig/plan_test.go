package reconfig

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func (r *scriptedRing) fill(names string) {
	full := r.ids(names)
	r.driver.Full = func(id ring.ID) bool { return slices.Contains(full, id) }
}

func TestLeaveWaitsIfItWouldStopWrites(t *testing.T) {
	r := newScriptedRing(t, "a1 b1 c1", true)
	r.fill("a1")
	r.driver.Leave()
	r.settle()
	r.expect()
	require.ErrorContains(t, r.err, "a ring of 2 that takes no writes, because these members are full or down: a1")
	r.join("c2")
	r.run(4 * stepInterval)
	r.expect("a1 b1 c2")
}

func TestFullRingStillChanges(t *testing.T) {
	r := newScriptedRing(t, "a1 b1 c1", true)
	r.fill("a1 b1 c1")
	r.join("d1")
	r.settle()
	r.driver.Leave()
	r.run(2 * stepInterval)
	r.expect("a1 b1 c1 d1", "a1 b1 d1")
}

func TestWaitingRemovalEndsWhenItsMemberReturns(t *testing.T) {
	r := newScriptedRing(t, "a1 b1 c1", true)
	r.fill("a1")
	r.busy["a1"], r.down["b1"] = true, true
	require.NoError(t, r.driver.Remove(r.ids("b1")))
	r.untilFinal()
	r.down["b1"] = false
	r.settle()
	require.NoError(t, r.err)
	r.down["b1"] = true
	r.run(2 * reapAfter)
	r.expect("a1 b1 c1")
}
