package reconfig

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// untilFinal steps the driver until it has begun a change and ended it, and returns how long the change lasted.
func (r *scriptedRing) untilFinal() time.Duration {
	for end := r.now.Add(time.Hour); !r.Current().Joint(); r.run(stepInterval) {
		require.True(r.t, r.now.Before(end), "no change begins: %v", r.err)
	}
	began := r.now
	for ; r.Current().Joint(); r.run(stepInterval) {
		require.Less(r.t, r.now.Sub(began), time.Hour, "the change does not end: %v", r.err)
	}
	return r.now.Sub(began)
}

func TestEveryStalledChangeIsRolledBackAndTriedAgain(t *testing.T) {
	for _, tc := range []struct {
		name, members, busy, after string
		request                    func(r *scriptedRing)
	}{
		{"join", "a1 b1 c1", "a1, b1", "a1 b1 c1 d1", func(r *scriptedRing) { r.join("d1") }},
		{"joiner", "a1 b1 c1", "d1", "a1 b1 c1 d1", func(r *scriptedRing) { r.join("d1") }},
		{"leave", "a1 b1 c1", "a1", "a1 b1", func(r *scriptedRing) { r.driver.Leave() }},
		{"removal", "a1 b1 c1", "b1", "b1 c1", func(r *scriptedRing) {
			r.down["a1"] = true
			require.NoError(t, r.driver.Remove(r.ids("a1")))
		}},
		{"reaping", "a1 b1 c1 d1", "b1, c1", "b1 c1 d1", func(r *scriptedRing) { r.down["a1"] = true }},
		{"move", "a1 a2 a3 b1 b2 c1 c2", "a1, b1, c1", "a1 a2 a3@b b1 b2 c1 c2", func(r *scriptedRing) { r.settings["a3"] = "b" }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newScriptedRing(t, tc.members, true)
			set(r.busy, strings.ReplaceAll(tc.busy, ",", ""), true)
			tc.request(r)
			for _, delay := range []string{"5s", "10s"} {
				require.InDelta(t, DefaultTimeouts.StallTimeout, r.untilFinal(), float64(2*time.Second))
				r.run(2 * stepInterval) // The first may raise the level.
				require.ErrorContains(t, cmp.Or(r.joinErr, r.err), "rolled back while it was waiting for "+tc.busy+"; it is tried again after "+delay)
			}
			clear(r.busy)
			r.untilFinal()
			r.expect(tc.members, tc.members, tc.after)
		})
	}
}

// Until the rollback, the ring needs both members of the new side.
func TestLeaveIsRolledBackIfAnotherMemberFails(t *testing.T) {
	r := newScriptedRing(t, "a1 b1 c1", true)
	r.busy["a1"] = true
	r.driver.Leave()
	r.settle()
	r.down["a1"] = true
	require.Less(t, r.untilFinal(), DefaultTimeouts.DownTimeout+2*time.Second)
	r.run(stepInterval)
	require.ErrorContains(t, r.err, "waiting for a1 (it is down)")
	r.run(time.Minute)
	r.expect("a1 b1 c1")
}

func TestNoRollbackWithoutAQuorumOfTheOldMembers(t *testing.T) {
	r := newScriptedRing(t, "a1 b1 c1", true)
	r.busy["d1"] = true
	r.join("d1")
	r.settle()
	set(r.down, "a1 b1", true)
	r.run(2 * DefaultTimeouts.StallTimeout)
	require.True(t, r.Current().Joint())
	require.ErrorContains(t, r.err, "is waiting for a1, b1: more members are down")
}

func TestNewRequestEndsTheBackoff(t *testing.T) {
	r := newScriptedRing(t, five, true)
	set(r.busy, "a1 b1", true)
	r.driver.Leave()
	for range 6 {
		r.untilFinal()
	}
	r.driver.Leave()
	r.settle()
	require.False(t, r.Current().Joint(), "the request is not new")
	r.down["a1"] = true
	r.run(2 * time.Second)
	require.NoError(t, r.driver.Remove(r.ids("a1")))
	r.run(2 * stepInterval)
	require.True(t, r.Current().Joint(), r.err)
}

func TestFinishedMembersMayMissAPoll(t *testing.T) {
	r := newScriptedRing(t, "a1 b1 c1", true)
	set(r.busy, "a1 b1 d1", true)
	r.join("d1")
	r.settle()
	set(r.busy, "a1 b1", false)
	r.copying = true
	r.run(2 * DefaultTimeouts.StallTimeout)
	set(r.silent, "a1 b1", true)
	r.settle()
	clear(r.silent)
	clear(r.busy)
	r.settle()
	r.expect("a1 b1 c1 d1")
}
