package bootstrap

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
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

// frozenView is gossip during a partition, with time standing still: its seeds never respond, and it never
// declares a node dead.
type frozenView struct {
	members, returning []gossip.Node
	seedWaits          int
}

func (v *frozenView) Members() []gossip.Node   { return v.members }
func (v *frozenView) Returning() []gossip.Node { return v.returning }

func (v *frozenView) SeedsTried() <-chan struct{} {
	v.seedWaits++
	return nil
}

// TestRejoinDuringPartition checks that a rejoin waits for none of gossip's timeouts.
func TestRejoinDuringPartition(t *testing.T) {
	nodes := ringtest.Open(t, ringtest.Options{Members: 2}, func(n *ringtest.Node) *ringtest.Node { return n })
	self, other := nodes[0].Core, nodes[1].Core.Gossip.Self()
	rejoin := func(view *frozenView) *rejoinEnv {
		return &rejoinEnv{bootstrapper: &Bootstrapper{core: self}, view: view, conf: self.State().Placement.Configuration(), began: time.Now()}
	}

	t.Run("a running member ends the wait for seeds", func(t *testing.T) {
		other.State, other.Returning = gossip.Alive, false
		view := &frozenView{members: []gossip.Node{other}}
		require.NoError(t, rejoin(view).awaitGossip())
		require.Zero(t, view.seedWaits)
	})

	t.Run("a suspect counts as alive only while it responds", func(t *testing.T) {
		cut := aliveMember("cut")
		cut.State, cut.RingID, other.State = gossip.Suspect, self.State().Placement.Configuration().RingID, gossip.Suspect
		r := rejoin(&frozenView{members: []gossip.Node{other, cut}})
		ringtest.Eventually(t, func() bool { return slices.Equal(r.Alive(), []ring.ID{other.ID}) }, "only the connected suspect is alive")
	})

	t.Run("a restarted member is dialed at its new address", func(t *testing.T) {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, l.Close()) })
		restarted := aliveMember("restarted")
		restarted.Returning, restarted.MeshAddr, restarted.RingID = true, l.Addr().String(), self.State().Placement.Configuration().RingID
		_, err = rejoin(&frozenView{returning: []gossip.Node{restarted}}).Ask(nil)
		require.NoError(t, err)
		require.NoError(t, l.SetDeadline(time.Now().Add(time.Minute)))
		conn, err := l.Accept()
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	})
}
