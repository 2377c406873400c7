package reconfig

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	five = "a1 a2 b1 b2 c1"
	nine = "a1 a2 a3 b1 b2 b3 c1 c2 c3"
)

func TestAdoptionNeedsTheZoneOfEveryMember(t *testing.T) {
	for name, hinder := range map[string]func(*scriptedRing){
		"unset":        func(r *scriptedRing) { r.settings["b2"] = "" },
		"down":         func(r *scriptedRing) { r.down["b2"] = true },
		"silent":       func(r *scriptedRing) { r.silent["b2"] = true },
		"stale gossip": func(r *scriptedRing) { r.settings["b2"], r.gossiped["b2"] = "", "b" },
		"case variant": func(r *scriptedRing) { r.settings["b2"] = "B" },
	} {
		t.Run(name, func(t *testing.T) {
			r := newScriptedRing(t, nine, false)
			hinder(r)
			r.settle()
			r.expect()
			require.NoError(t, r.err)

			r.settings["b2"], r.down["b2"], r.silent["b2"] = "b", false, false
			r.settle()
			r.expect(nine)
		})
	}
}

func TestAdoptionFollowsTheLevel(t *testing.T) {
	r := newScriptedRing(t, five, false)
	r.Current().Level = 1
	r.settle()
	r.expect(five)
	require.Equal(t, ring.Level, r.chain[1].Level)
	require.False(t, r.chain[1].New.HasZones())
}

func TestAdoptionWaitsForTheMembersTurn(t *testing.T) {
	r := newScriptedRing(t, five, false)
	r.rank = 4
	r.run(4 * DefaultTimeouts.TurnDelay)
	r.expect()
	r.run(time.Minute)
	r.expect(five)
}

func TestMove(t *testing.T) {
	r := newScriptedRing(t, nine, true)
	r.down["b1"], r.settings["a1"] = true, "c"
	r.settle()
	r.expect("a1@c a2 a3 b1 b2 b3 c1 c2 c3")
}

// recordedLog keeps each message with its arguments.
type recordedLog struct{ infos, warnings []string }

func (l *recordedLog) Info(message string, args ...any) {
	l.infos = append(l.infos, fmt.Sprintln(message, args))
}

func (l *recordedLog) Warn(message string, args ...any) {
	l.warnings = append(l.warnings, fmt.Sprintln(message, args))
}

// The ring cannot tell a misspelled zone from a new one, so it points out every new one.
func TestNewZoneIsLogged(t *testing.T) {
	r, log := newScriptedRing(t, nine, false), &recordedLog{}
	r.driver.Log = log
	r.settle()
	r.settings["a1"] = "b"
	r.join("c4")
	r.settle()
	require.Contains(t, strings.Join(log.infos, ""), "a1 from zone a to zone b")
	require.Empty(t, log.warnings)

	r.settings["c1"] = "cc"
	r.settle()
	r.join("d1")
	r.settle()
	require.Len(t, log.warnings, 2)
	require.Contains(t, log.warnings[0], "[zone cc joining  moving c1 from zone c to zone cc known_zones a (2), b (4), c (4) ")
	require.Contains(t, log.warnings[1], "[zone d joining d1 moving  known_zones ")
}

// A driver whose gossip still describes the member's previous incarnation must not move it back.
func TestStaleGossipMovesNobody(t *testing.T) {
	r := newScriptedRing(t, nine, true)
	r.gossiped["a1"] = "b"
	r.settle()
	r.expect()

	r.join("c4")
	r.settle()
	r.expect(nine + " c4")
}

func TestIgnoredSettingsMoveNobody(t *testing.T) {
	r := newScriptedRing(t, nine, true)
	r.settings["a1"], r.settings["a2"], r.settings["a3"] = "", "A", "B"
	r.settings["b1"], r.settings["b2"] = "new", "NEW"
	r.settle()
	r.expect()
	diff := CompareZones(r.Current(), r.Zones())
	require.Equal(t, "a1", names(diff.Unset))
	require.ElementsMatch(t, []Misspelling{{"a2", "A", "a"}, {"a3", "B", "b"}, {"b1", "new", "NEW"}, {"b2", "NEW", "new"}}, diff.Misspelled)
}

// In two zones, any two members may be down. With a third, 3+1+1 tolerates only one of the lone members.
func TestMoveWaitsForMembersThatItWouldNeed(t *testing.T) {
	r := newScriptedRing(t, "b1 a1 a2 a3 a4", true)
	set(r.down, "b1 a1", true)
	r.settings["a2"] = "c"
	r.settle()
	r.expect()
	require.ErrorContains(t, r.err, "the move of a2 from zone a to zone c is waiting: the change would leave a ring of 5 without a quorum, because these members are down: a1, b1")
	require.Nil(t, r.driver.Unconfirmed())
}

func TestAdoptionRollsBackIfOnlyOldIsCovered(t *testing.T) {
	r := newScriptedRing(t, "b1 c1 a1 a2 a3", false)
	r.settle()
	set(r.busy, "b1 c1", true)
	require.NoError(t, r.driver.Confirm(r.driver.Unconfirmed().ID))
	r.settle()
	require.True(t, r.Current().Joint())

	set(r.down, "b1 c1", true)
	r.run(2 * DefaultTimeouts.DownTimeout)
	r.expect("a1@ a2@ a3@ b1@ c1@")

	set(r.down, "b1 c1", false)
	r.settle()
	require.NotNil(t, r.driver.Unconfirmed(), "the confirmation has lapsed")
}

func TestStalledAdoptionCanBeWithdrawn(t *testing.T) {
	const unzoned = "a1@ a2@ b1@ b2@ c1@ c2@"
	r := newScriptedRing(t, "a1 a2 b1 b2 c1 c2", false)
	set(r.busy, "a1 b1 c1", true)
	r.run(DefaultTimeouts.StallTimeout / 2)
	require.True(t, r.Current().Joint(), "the members may still make progress")
	r.settings["a2"] = ""
	r.run(3 * DefaultTimeouts.StallTimeout)
	r.expect(unzoned)

	r.settings["a2"] = "a"
	set(r.busy, "a1 b1 c1", false)
	r.settle()
	r.expect(unzoned, "a1 a2 b1 b2 c1 c2")
}

func TestChangesContinueWithAZoneDown(t *testing.T) {
	r := newScriptedRing(t, nine, true)
	set(r.down, "a1 a2 a3", true)
	r.join("b4")
	r.settle()
	require.NoError(t, r.driver.Remove(r.ids("a1")))
	r.settle()
	r.driver.Leave()
	r.run(2 * stepInterval)
	r.expect("a1 a2 a3 b1 b2 b3 b4 c1 c2 c3", "a2 a3 b1 b2 b3 b4 c1 c2 c3", "a2 a3 b1 b2 b3 b4 c1 c2")
}

func TestNothingChangesWithMoreThanAZoneDown(t *testing.T) {
	r := newScriptedRing(t, nine, true)
	set(r.down, "a1 a2 b1", true)
	r.join("c4")
	r.run(2 * reapAfter)
	r.expect()
	require.ErrorContains(t, r.err, "ring changes are waiting for a1, a2, b1")
}

func TestCheckJoinZone(t *testing.T) {
	zoned, plain := &newScriptedRing(t, five, true).Current().New, &newScriptedRing(t, five, false).Current().New
	for zone, want := range map[string]string{
		"":    `"j" cannot join: it has no zone, and the ring has the zones a, b, c; restart it with zone (-zone, CHORD_ZONE) set`,
		"B":   `its zone "B" differs only in case from the ring's zone "b"; restart it with zone set to "b"`,
		"a b": "not a valid zone name",
	} {
		require.ErrorContains(t, CheckJoinZone(zoned, ring.Member{Name: "j", Zone: zone}), want)
	}
	require.NoError(t, CheckJoinZone(zoned, ring.Member{Name: "j", Zone: "b"}))
	require.NoError(t, CheckJoinZone(zoned, ring.Member{Name: "j", Zone: "d"}))
	require.NoError(t, CheckJoinZone(plain, ring.Member{Name: "j"}))
}

func TestLargeRingAdoptsAndReapsInOneChangeEach(t *testing.T) {
	var members []string
	for i := range 999 {
		members = append(members, fmt.Sprintf("%c%d", 'a'+i/333, i))
	}
	r := newScriptedRing(t, strings.Join(members, " "), false)
	r.run(2 * stepInterval)
	require.True(t, r.Current().New.ZoneAware())

	set(r.down, strings.Join(members[:333], " "), true)
	r.run(stepInterval)
	r.now = r.now.Add(reapAfter)
	r.run(2 * stepInterval)
	require.Len(t, r.Current().New.Members, 666)
	require.EqualValues(t, 5, r.Current().Epoch)
}
