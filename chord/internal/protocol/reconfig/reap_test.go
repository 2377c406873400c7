package reconfig

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func TestLostZoneIsReapedWhenItsLastMemberIsDue(t *testing.T) {
	r := newScriptedRing(t, five, true)
	r.down["a1"] = true
	r.run(time.Minute)
	r.down["a2"] = true
	r.run(reapAfter - time.Second)
	r.expect()
	r.settle()
	r.expect("b1 b2 c1")
}

// An in-memory member is due after a second, when gossip may not yet have noticed the rest of its zone.
func TestInMemoryZoneIsReapedInOneChange(t *testing.T) {
	r := newScriptedRing(t, five, true)
	set(r.inMemory, five, true)
	r.down["a1"], r.silent["a2"] = true, true
	r.settle()
	r.expect()
	r.down["a2"] = true
	r.settle()
	r.expect("b1 b2 c1")
}

func TestInMemoryMemberWaitsForTheRestOfItsLostZone(t *testing.T) {
	r := newScriptedRing(t, five, true)
	r.inMemory["a1"] = true
	set(r.down, "a1 a2", true)
	r.run(reapAfter - time.Second)
	r.expect()
	r.settle()
	r.expect("b1 b2 c1")
}

func TestReturningZoneIsGivenTime(t *testing.T) {
	for returns, want := range map[bool][]string{true: nil, false: {"a2 b1 b2 c1"}} {
		r := newScriptedRing(t, five, true)
		r.down["a1"] = true
		r.run(reapAfter / 2)
		r.down["a2"] = true
		r.run(reapAfter - time.Minute) // a1 is overdue
		r.down["a2"] = false
		r.settle()
		r.expect()
		r.down["a1"] = !returns
		r.run(DefaultTimeouts.ReplaceAfter)
		r.expect(want...)
	}
}

// The outage also took the ring's quorum, so nobody could be reaped, and everybody is overdue when it ends.
func TestZoneThatReturnsAfterALostQuorumIsGivenTime(t *testing.T) {
	r := newScriptedRing(t, nine, true)
	set(r.down, "a1 a2 a3 b1", true)
	r.run(2 * reapAfter)
	set(r.down, "a1 b1", false)
	r.settle()
	r.expect()
	r.down["a2"] = false
	r.run(DefaultTimeouts.ReplaceAfter)
	r.expect("a1 a2 b1 b2 b3 c1 c2 c3")
}

// Without a1, the ring would keep three copies, one of them on the dead c1.
func TestReapingDoesNotLowerCopiesOntoADeadMember(t *testing.T) {
	r := newScriptedRing(t, "c1 a1 a2 b1 b2", true)
	r.down["a1"] = true
	r.run(reapAfter / 2)
	r.down["c1"] = true
	r.run(reapAfter - time.Second)
	r.expect()
	r.settle()
	r.expect("a2 b1 b2")
}

func TestReapingLeavesThreeMembersWithDisks(t *testing.T) {
	for _, tc := range []struct {
		name, members, inMemory, down string
		zoned                         bool
		want                          []string
	}{
		{name: "three", members: "a1 b1 c1", down: "a1"},
		{name: "three zones", members: "a1 b1 c1", down: "a1", zoned: true},
		{name: "the larger zone", members: "a1 a2 b1 b2", inMemory: "b1", down: "a1", zoned: true},
		{name: "four", members: "a1 a2 a3 a4", down: "a1", want: []string{"a2@ a3@ a4@"}},
		{name: "others in memory", members: "a1 a2 a3 a4", inMemory: "a2", down: "a1"},
		{name: "its data is lost", members: "a1 a2 a3", inMemory: "a1", down: "a1", want: []string{"a2@ a3@"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newScriptedRing(t, tc.members, tc.zoned)
			if !tc.zoned {
				clear(r.settings)
			}
			set(r.inMemory, tc.inMemory, true)
			set(r.down, tc.down, true)
			r.run(2 * reapAfter)
			r.expect(tc.want...)
		})
	}
}

func TestThirdMemberGoesOnRequestOrForAReplacement(t *testing.T) {
	for want, act := range map[string]func(*scriptedRing){
		"b1 c1":    func(r *scriptedRing) { require.NoError(t, r.driver.Remove(r.ids("a1"))) },
		"a2 b1 c1": func(r *scriptedRing) { r.join("a2") },
	} {
		r := newScriptedRing(t, "a1 b1 c1", true)
		r.down["a1"] = true
		r.run(2 * reapAfter)
		act(r)
		r.settle()
		r.expect(want)
	}
}

func TestReplacement(t *testing.T) {
	for _, tc := range []struct{ name, members, down, joiner, want string }{
		{"own zone first", nine, "a1 b1", "b4", "a1 a2 a3 b2 b3 b4 c1 c2 c3"},
		{"own zone first, whichever ID is lower", nine, "a1 b1", "a4", "a2 a3 a4 b1 b2 b3 c1 c2 c3"},
		{"own name before own zone", nine, "a1 a2", "a2", nine},
		{"another zone", nine, "a1", "b4", "a2 a3 b1 b2 b3 b4 c1 c2 c3"},
		{"not in a lost zone", nine, "a1 a2 a3", "b4", "a1 a2 a3 b1 b2 b3 b4 c1 c2 c3"},
		{"not the only member of a zone", "a1 b1 b2 c1 c2", "a1", "b3", "a1 b1 b2 b3 c1 c2"},
		{"not at the cost of copies", five, "a1", "b3", "a1 a2 b1 b2 b3 c1"},
		{"own lost zone", "a1 b1 c1 c2 c3", "a1", "a2", "a2 b1 c1 c2 c3"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newScriptedRing(t, tc.members, true)
			set(r.down, tc.down, true)
			r.run(DefaultTimeouts.ReplaceAfter + time.Second)
			r.join(tc.joiner)
			r.settle()
			r.expect(tc.want)
		})
	}
}

func TestCheckRemoval(t *testing.T) {
	check := func(members, down, drop string) error {
		r := newScriptedRing(t, members, true)
		set(r.down, down, true)
		return CheckRemoval(&r.Current().New, r.ids(drop), func(m ring.Member) bool { return !r.isDown(m) })
	}
	require.ErrorContains(t, check(five, "a1 a2", "a1"), "would leave 3 copies of each key, counting those on a2; remove the zone in one change: chord-plugin remove a1 a2")
	require.NoError(t, check(five, "a1 a2", "a1 a2"))
	require.NoError(t, check(five, "a1", "a1"))
	require.NoError(t, check(nine, "a1 a2 a3", "a1"))
}
