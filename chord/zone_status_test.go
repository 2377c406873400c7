package chord

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestStatusWithAZoneDown stops a zone that holds most members. The ring has no margin left, but it has
// not lost its quorum.
func TestStatusWithAZoneDown(t *testing.T) { ringtest.Virtual(t, testStatusWithAZoneDown) }

func testStatusWithAZoneDown(t *testing.T) {
	nodes := openZonedRing(t, nil, 3, 1, 1)
	n := nodes[4]
	var s *ringadmin.Status
	eventually(t, func() bool { s = status(t, n); return *s.MayFail == 1 }, "all members are working")
	require.Equal(t, []any{"c", 3, true}, []any{s.Zone, s.Copies, *s.ZoneMayFail})
	require.Len(t, *s.Warnings, 1)
	require.Contains(t, (*s.Warnings)[0], "allow 3 copies of each key, not 5")
	require.NotContains(t, problems(t, n), "copies of each key", "a layout that may be intended should not trigger an alert")

	stopZone(t, nodes, "a")
	eventually(t, func() bool {
		s = status(t, n)
		return s.Alive == 2 && s.Quorum && (*s.Zones)[0].Alive == 0
	}, "the ring has a quorum without zone a")
	require.Equal(t, []any{"serving", 0, false}, []any{s.State, *s.MayFail, *s.ZoneMayFail})
	require.Equal(t, []ringadmin.ZoneStatus{{Name: "a", Members: 3, MayFail: true}, {Name: "b", Alive: 1, Members: 1}, {Name: "c", Alive: 1, Members: 1}}, *s.Zones)
	eventually(t, func() bool {
		texts := problems(t, n)
		return strings.Contains(texts, "zone a is down") && !strings.Contains(texts, "quorum lost")
	}, "the zone is reported as down")
}

// TestBlockedJoinsAreProblems starts a member without a zone, and one whose zone would lower the copies from
// four to three. Neither joins without the operator.
func TestBlockedJoinsAreProblems(t *testing.T) { ringtest.Virtual(t, testBlockedJoinsAreProblems) }

func testBlockedJoinsAreProblems(t *testing.T) {
	nodes := openZonedRing(t, nil, 3, 1)
	seeds := []string{nodes[0].GossipAddr()}
	none := openNode(t, Config{Name: "none", Memory: true, Seeds: seeds})
	eventually(t, func() bool { return strings.Contains(problems(t, none), "it has no zone") }, "the joiner reports its missing zone")
	require.NoError(t, none.Close())
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: seeds})
	third := openNode(t, Config{Name: "third", Zone: "c", Memory: true, Seeds: seeds})
	eventually(t, func() bool { return strings.Contains(problems(t, nodes[0]), "zones confirm") }, "a member asks for confirmation")
	eventually(t, func() bool { return strings.Contains(problems(t, client), "zones confirm") }, "a client asks for confirmation")
	require.NoError(t, third.Close())
	eventually(t, func() bool { return !strings.Contains(problems(t, client), "zones confirm") }, "the client notices that the join was withdrawn")
}
