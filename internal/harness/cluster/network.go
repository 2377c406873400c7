package cluster

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/faultnet"
)

// Network injects partitions and delays between the members of a ring.
//
// As on a real network, TCP data sent during a partition arrives after it heals, and UDP packets are lost.
// A dial succeeds during a partition but gets no response. Processes that are not members are never cut
// off.
type Network struct {
	members []*Member
	proxies *faultnet.Network
}

// newNetwork gives each member a proxy.
func newNetwork(members []*Member) (*Network, error) {
	if err := faultnet.CheckSupport(); err != nil {
		return nil, err
	}
	for _, m := range members {
		m.proxied = &faultnet.Member{GossipAddr: m.GossipAddr, MeshAddr: m.MeshAddr}
	}
	proxies, err := faultnet.New(proxiedOf(members), process.FreeAddr)
	if err != nil {
		return nil, err
	}
	return &Network{members: members, proxies: proxies}, nil
}

func proxiedOf(members []*Member) (all []*faultnet.Member) {
	for _, m := range members {
		all = append(all, m.proxied)
	}
	return all
}

// Cut partitions the network so that only members of the same group can communicate. Members that are not
// listed form one more group. Cut replaces any earlier partition.
func (n *Network) Cut(groups ...[]*Member) {
	var proxied [][]*faultnet.Member
	for _, group := range groups {
		proxied = append(proxied, proxiedOf(group))
	}
	n.proxies.Cut(proxied...)
	n.logGroups(groups)
}

// Heal removes the partition.
func (n *Network) Heal() {
	n.proxies.Heal()
	n.logGroups(nil)
}

// logGroups notes each member's group in its log. Those that are not listed are in group 0.
func (n *Network) logGroups(groups [][]*Member) {
	for _, m := range n.members {
		group := slices.IndexFunc(groups, func(group []*Member) bool { return slices.Contains(group, m) })
		m.log.Notef("network: in group %d", group+1)
	}
}

// Delay adds latency d to all TCP traffic to and from a member. Zero removes it.
func (n *Network) Delay(m *Member, d time.Duration) { n.proxies.Delay(m.proxied, d) }

// DelayBetween sets the one-way latency between two members, for TCP and UDP in both directions. Zero
// removes it. It adds to the latency that Delay sets, and does not apply to the TCP handshake. It may be
// called before the members start.
func (n *Network) DelayBetween(a, b *Member, oneWay time.Duration) {
	n.proxies.DelayBetween(a.proxied, b.proxied, oneWay)
}

// Traffic returns how much the members have sent each other over the mesh so far. Unlike the members' metrics,
// which lag by up to a second, the counts are current. The messages of a mesh with TLS are not counted.
func (n *Network) Traffic() (messages, bytes int64) { return n.proxies.Traffic() }
