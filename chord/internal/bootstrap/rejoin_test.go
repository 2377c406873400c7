package bootstrap

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

func aliveMember(name string) gossip.Node {
	return gossip.Node{ID: ring.NodeID([]byte(name)), Name: name, Role: gossip.RoleMember, State: gossip.Alive, MeshAddr: name + ":1"}
}

// TestSeedTimeout checks that only a running member of the ring ends the wait for seeds. No other node can
// be expected to know of a second process with this member's identity.
func TestSeedTimeout(t *testing.T) {
	self, running, returning, suspect := aliveMember("self"), aliveMember("running"), aliveMember("returning"), aliveMember("suspect")
	returning.Returning, suspect.State = true, gossip.Suspect
	conf := &ring.Configuration{}
	for _, g := range []gossip.Node{self, running, returning, suspect} {
		conf.New.Members = append(conf.New.Members, ring.Member{ID: g.ID})
	}
	slices.SortFunc(conf.New.Members, func(a, b ring.Member) int { return a.ID.Compare(b.ID) })
	require.Equal(t, 3*time.Second, seedTimeout(conf, self.ID, []gossip.Node{self, suspect, aliveMember("stranger")}))
	require.Equal(t, time.Second, seedTimeout(conf, self.ID, []gossip.Node{self, returning}))
	require.Zero(t, seedTimeout(conf, self.ID, []gossip.Node{self, returning, running}))
}

// TestReturningMembersAreReportedOnce checks that the rounds of a rejoin do not reset the mesh's backoff.
func TestReturningMembersAreReportedOnce(t *testing.T) {
	var r returningMembers
	update := func(nodes ...gossip.Node) (addrs []string) {
		for _, p := range r.update(nodes) {
			addrs = append(addrs, p.Addr)
		}
		return addrs
	}
	a, b, client := aliveMember("a"), aliveMember("b"), aliveMember("client")
	client.Role = gossip.RoleClient
	require.Equal(t, []string{"a:1"}, update(a, client))
	require.Equal(t, []string{"b:1"}, update(a, b))
	require.Empty(t, update(a, b))
	b.Boot, b.MeshAddr = b.Boot+1, "b:2"
	require.Equal(t, []string{"b:2"}, update(b))
	require.Equal(t, []string{"a:1"}, update(a, b), "the mesh may have been given its predecessor's address in between")
}
