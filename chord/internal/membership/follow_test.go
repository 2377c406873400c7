package membership

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// The follower reacts only to a member of the same ring that is in a newer epoch.
func TestFollowerReactsToNewerEpoch(t *testing.T) {
	n := openRing(t, 1)[0]
	f, current := newEpochFollower(n.membership), n.Core.State().Placement.Configuration()
	id := ring.NodeID([]byte("other"))
	for _, p := range []mesh.Peer{
		{ID: id, Role: mesh.RoleMember, RingID: current.RingID, Epoch: current.Epoch},
		{ID: id, Role: mesh.RoleClient, RingID: current.RingID, Epoch: current.Epoch + 1},
		{ID: id, Role: mesh.RoleMember, RingID: "another", Epoch: current.Epoch + 1},
	} {
		f.onPeerRing(p)
		require.Empty(t, f.kick, "%+v", p)
	}
	f.onPeerRing(mesh.Peer{ID: id, Role: mesh.RoleMember, RingID: current.RingID, Epoch: current.Epoch + 1})
	require.Len(t, f.kick, 1)
	require.Equal(t, map[ring.Node]bool{id.Node(): true}, f.ahead)
}

// A member gives up its data only when no other member can have the configurations that it lacks. A gap at
// a member that joined later is not enough while a third member is restarting.
func TestChainLost(t *testing.T) {
	for _, c := range []struct{ members, lack, alive, want string }{
		{"ace", "e", "e", ""},
		{"ace", "e", "ae", ""},
		{"ace", "ae", "ae", "gone"},
		{"abcde", "de", "de", ""},
		{"abcde", "bde", "abde", ""},
		{"abcde", "bde", "bde", "gone"},
		{"ce", "e", "e", "gone"},
		{"ce", "", "", ""},
		{"e", "e", "e", "gone"}, // this member was removed
	} {
		conf, names := &ring.Configuration{New: ring.Side{Replicas: 5}}, map[ring.ID]string{}
		for name := range strings.SplitSeq(c.members, "") {
			id := ring.NodeID([]byte(name))
			conf.New.Members, names[id] = append(conf.New.Members, ring.Member{ID: id, Name: name}), name
		}
		in := func(set string) func(ring.ID) bool {
			return func(id ring.ID) bool { return strings.Contains(set, names[id]) }
		}
		require.Equal(t, c.want == "gone", chainLost(conf, ring.NodeID([]byte("c")), in(c.lack), in(c.alive)), "%+v", c)
		conf.Old = &ring.Side{Replicas: 5}
		require.False(t, chainLost(conf, ring.NodeID([]byte("c")), in(c.lack), in(c.alive)), "while the ring changes: %+v", c)
	}
}

// A member that returns alone to a lost zone need not wait for the rest of its zone.
func TestChainLostWithZoneDown(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		up := func(id ring.ID) bool { return !o.Has(id.Node()) }
		require.Equal(t, o.Tolerated, chainLost(conf, zonetest.Member("a", 0).ID, up, up))
	})
}
