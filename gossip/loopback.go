package gossip

import (
	"net"
	"net/netip"
	"slices"
)

// warnLoopback warns, once, if this node has a loopback address although the node at peer is on another
// machine. The caller must hold g.mu.
func (g *Gossip) warnLoopback(peer string) {
	var advice string
	switch {
	case g.isolated.Load():
		return
	case g.bind.IsLoopback():
		advice = "set secret, and set gossip_addr and mesh_addr to an address of this machine that the other nodes can reach, or leave both unset"
	case g.advertise.ip.IsLoopback(), g.advertise.ip.IsUnspecified():
		advice = "set gossip_advertise to an address that the other nodes can reach"
	case g.self.Role == RoleMember && isLoopback(g.self.MeshAddr): // no node dials a client
		advice = "set mesh_addr, or mesh_advertise, to an address that the other nodes can reach"
	default:
		return
	}
	if onOtherMachine(peer) {
		g.isolated.Store(true)
		g.log.Warn("this node is on loopback, where nodes on other machines cannot reach it; "+advice,
			"gossip", g.self.GossipAddr, "mesh", g.self.MeshAddr, "other_node", peer)
	}
}

func isLoopback(addr string) bool {
	parsed, err := netip.ParseAddrPort(addr)
	return err == nil && parsed.Addr().IsLoopback()
}

// onOtherMachine reports whether addr, an IP address and a port, belongs to none of this machine's interfaces.
func onOtherMachine(addr string) bool {
	parsed, err := netip.ParseAddrPort(addr)
	if err != nil || parsed.Addr().IsLoopback() || parsed.Addr().IsUnspecified() {
		return false
	}
	return !isOwnIP(parsed.Addr().AsSlice())
}

// isOwnIP reports whether ip is known to belong to one of this machine's interfaces.
func isOwnIP(ip net.IP) bool {
	own, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}
