package reconfig

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func TestAdoptionThatLowersCopiesWaits(t *testing.T) {
	for members, want := range map[string]string{
		"a1 a2 a3 b1 c1": "zones a (3), b (1), c (1) allow 3 copies of each key, and the ring has 5; add a member in zone b or c",
		"a1 a2 b1 c1":    "zones a (2), b (1), c (1) allow 3 copies of each key, and the ring has 4; add a member in zone b or c",
	} {
		r := newScriptedRing(t, members, false)
		require.ErrorIs(t, r.driver.Confirm("1a2b3c4d"), ErrNothingToConfirm)
		r.settle()
		r.expect()
		id := r.driver.Unconfirmed().ID
		require.EqualError(t, r.err, "the adoption of zones is waiting for confirmation: "+want+", or accept 3 copies with: chord-plugin zones confirm "+id)
		require.ErrorContains(t, r.driver.Confirm("1a2b3c4d"), "is not the one that is waiting")
		r.settle()
		r.expect()

		r.rank = 100 // a confirmed change does not wait for the member's turn
		require.NoError(t, r.driver.Confirm(id))
		r.run(stepInterval)
		r.rank = 0
		r.settle()
		r.expect(members)
		require.NoError(t, r.err)
		require.Nil(t, r.driver.Unconfirmed())
	}
}

func TestAnotherMemberMakesConfirmationUnnecessary(t *testing.T) {
	r := newScriptedRing(t, "a1 a2 a3 b1 c1", false)
	r.settle()
	r.join("b2")
	r.settle()
	r.expect("a1@ a2@ a3@ b1@ b2@ c1@", "a1 a2 a3 b1 b2 c1")
}

func TestConfirmationAppliesToNoOtherChange(t *testing.T) {
	r := newScriptedRing(t, "a1 a2 a3 b1 c1", false)
	r.settle()
	shown := r.driver.Unconfirmed().ID
	require.NoError(t, r.driver.Confirm(shown))
	r.settings["c1"] = "d"
	r.settle()
	r.expect()
	require.NotEqual(t, shown, r.driver.Unconfirmed().ID)
}

func TestJoinersThatKeepTheCopiesJoinTogether(t *testing.T) {
	r := newScriptedRing(t, "a1 a2 a3 a4 b1", true)
	r.join("c1")
	r.settle()
	r.expect()
	require.ErrorContains(t, r.err, "the join of c1 is waiting for confirmation: zones a (4), b (1), c (1) allow 3 copies of each key, and the ring has 5")
	r.join("c2")
	r.settle()
	r.expect("a1 a2 a3 a4 b1 c1 c2")
}

func TestJoinAndMoveThatKeepTheCopiesGoTogether(t *testing.T) {
	r := newScriptedRing(t, "a1 a2 a3 a4 b1", true)
	r.settings["a1"] = "c"
	r.settle()
	require.ErrorContains(t, r.err, "the move of a1 from zone a to zone c is waiting for confirmation")
	r.join("c1")
	r.settle()
	r.expect("a1@c a2 a3 a4 b1 c1")
}

func TestWaitingJoinBlocksNothing(t *testing.T) {
	r := newScriptedRing(t, "b1 a1 a2 a3 a4 a5", true)
	r.join("c1 a6")
	r.settle()
	r.down["a1"] = true
	r.run(2 * reapAfter)
	r.driver.Leave()
	r.run(2 * stepInterval)
	r.expect("a1 a2 a3 a4 a5 a6 b1", "a2 a3 a4 a5 a6 b1", "a2 a3 a4 a6 b1")
}

func TestWaitingJoinExpires(t *testing.T) {
	r := newScriptedRing(t, "a1 a2 a3 a4 b1", true)
	r.join("c1")
	r.settle()
	id := r.driver.Unconfirmed().ID
	r.joiners = nil
	r.run(2 * DefaultTimeouts.JoinExpiry)
	require.NoError(t, r.err)
	require.ErrorIs(t, r.driver.Confirm(id), ErrNothingToConfirm)
}

func TestJoinerThatHasStoppedIsNotAdmitted(t *testing.T) {
	r := newScriptedRing(t, "a1 a2 a3", false)
	r.join("a4 a5")
	stopped := r.joiners[0].ID
	r.driver.Gone = func(id ring.ID) bool { return id == stopped }
	r.settle()
	require.False(t, r.Current().New.Has(stopped))
	require.Len(t, r.Current().New.Members, 4)
}

func TestRemovalsNeedNoConfirmation(t *testing.T) {
	r := newScriptedRing(t, "c1 b1 b2 a1 a2", true)
	r.driver.Leave()
	r.run(2 * stepInterval)
	r.expect("a1 b1 b2 c1")
	require.Equal(t, 3, r.Current().New.Copies())
}

func TestReapedZoneReturnsWithoutConfirmation(t *testing.T) {
	for _, tc := range []struct {
		name, members, lost string
		returns, changes    []string
	}{
		{"3+3+3", nine, "a1 a2 a3", []string{"a1", "a2", "a3"}, []string{"b1 b2 b3 c1 c2 c3", "a1 b1 b2 b3 c1 c2 c3", "a1 a2 b1 b2 b3 c1 c2 c3", nine}},
		{"2+2+1", five, "a1 a2", []string{"a1", "a2"}, []string{"b1 b2 c1", "a1 b1 b2 c1", five}},
		{"1+2+2", "a1 b1 b2 c1 c2", "a1", []string{"a1"}, []string{"b1 b2 c1 c2", "a1 b1 b2 c1 c2"}},
		// The first member waits for the second, because 1+4+1 has three copies.
		{"4+4+1", "a1 a2 a3 a4 b1 b2 b3 b4 c1", "a1 a2 a3 a4", []string{"a1", "a2", "a3 a4"}, []string{"b1 b2 b3 b4 c1", "a1 a2 b1 b2 b3 b4 c1", "a1 a2 a3 a4 b1 b2 b3 b4 c1"}},
		// The return lowers the copies from four to the three that the ring had.
		{"1+1+3", "a1 b1 c1 c2 c3", "a1", []string{"a1"}, []string{"b1 c1 c2 c3", "a1 b1 c1 c2 c3"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newScriptedRing(t, tc.members, true)
			set(r.down, tc.lost, true)
			r.run(2 * reapAfter)
			for _, names := range tc.returns {
				r.join(names)
				r.settle()
			}
			r.expect(tc.changes...)
		})
	}
}

func TestOnlyTheFormerLayoutReturnsWithoutConfirmation(t *testing.T) {
	for name, joins := range map[string][]string{"another zone": {"d1"}, "a ring that has grown": {"c4", "a1"}} {
		t.Run(name, func(t *testing.T) {
			r := newScriptedRing(t, "a1 b1 c1 c2 c3", true)
			r.down["a1"] = true
			r.run(2 * reapAfter)
			for _, names := range joins {
				r.join(names)
				r.settle()
			}
			require.NotNil(t, r.driver.Unconfirmed())
			require.False(t, r.Current().New.ZoneAware())
		})
	}
}
