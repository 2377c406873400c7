package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/base/ownaddr"
)

const (
	gossipPort = "7946"
	meshPort   = "7947"
	// anyPort picks a free port in a listen address, and means the listener's port in an advertised one.
	anyPort = "0"
)

// deriveAddresses sets the addresses of gossip and the mesh that were not given.
func (c *Config) deriveAddresses() error { return c.deriveAddressesOn(ownaddr.Local()) }

func (c *Config) deriveAddressesOn(machine ownaddr.Machine) error {
	err := c.deriveGossipAddr(machine)
	if err != nil {
		return err
	}
	n := &c.node
	// No node dials a client, so its mesh can stay on loopback. A mesh in plaintext leaves it only if mesh_addr says so.
	followsGossip := !c.given("mesh_addr") && c.isSecured() && n.Role == chord.RoleMember && !c.isLoopback(n.GossipAddr)
	if followsGossip {
		n.MeshAddr = besides(n.GossipAddr, meshPort)
	}
	if followsGossip && n.MeshAdvertise == "" && n.GossipAdvertise != "" {
		n.MeshAdvertise = net.JoinHostPort(hostOf(n.GossipAdvertise), anyPort)
	}
	return c.deriveAdvertised(machine)
}

// deriveGossipAddr moves gossip from its default on loopback to the host of mesh_addr, or else to the route to the seeds.
// It moves only a node that is secured.
func (c *Config) deriveGossipAddr(machine ownaddr.Machine) error {
	n := &c.node
	port := gossipPort
	if n.Role == chord.RoleClient && c.place != Standalone {
		port = anyPort // A machine may run many hosts, and a member beside them.
	}
	switch {
	case c.given("gossip_addr"):
		return nil
	case !c.isLoopback(n.MeshAddr) && c.isSecured():
		n.GossipAddr = besides(n.MeshAddr, port)
		return nil
	case c.given("mesh_addr"):
		return nil
	}
	seeds := c.locateSeeds()
	if !seeds.remote {
		return nil
	}
	if !c.isSecured() {
		return c.checkStranded(seeds, machine)
	}
	own, err := machine.Toward(seeds.addrs)
	if err != nil {
		return fmt.Errorf("gossip_addr: not set, and no route to a seed is known: %w; set it to an address that the other nodes can reach", err)
	}
	n.GossipAddr = net.JoinHostPort(own.String(), port)
	return nil
}

// checkStranded handles a node that stays on loopback for lack of a secret, although its seeds are beyond it. It refuses a
// member that can only wait for other machines. Any other node gets a warning, because it may find or found a ring here.
func (c *Config) checkStranded(seeds seedLocations, machine ownaddr.Machine) error {
	stranded := fmt.Errorf("secret: not set, so the node listens only on loopback, where other machines cannot reach it, but %s is %s; "+
		"set the same secret on every node (generate one with chord-plugin keygen), or gossip_key, tls_ca, tls_cert and tls_key",
		c.source("seeds"), strings.Join(c.node.Seeds, ","))
	own, err := machine.Addrs()
	elsewhere := err == nil && slices.ContainsFunc(seeds.addrs, func(addr netip.Addr) bool { return !slices.Contains(own, addr) })
	if elsewhere && !seeds.onLoopback && c.node.Role == chord.RoleMember && c.node.Expect != 1 && !c.insecure {
		return stranded
	}
	c.stranded = stranded
	return nil
}

// deriveAdvertised gives each listener on all interfaces an address that other nodes can dial. That has the host of the
// other listener, or else the one on the route to the seeds.
func (c *Config) deriveAdvertised(machine ownaddr.Machine) error {
	n := &c.node
	var errs []error
	for _, a := range []struct {
		listenKey, listen, key string
		advertised             *string
	}{
		{"gossip_addr", n.GossipAddr, "gossip_advertise", &n.GossipAdvertise},
		{"mesh_addr", n.MeshAddr, "mesh_advertise", &n.MeshAdvertise},
	} {
		switch {
		case isUnspecified(*a.advertised) && c.given(a.key):
			errs = append(errs, fmt.Errorf("%s is %s, which other nodes cannot dial; set it to an address of this machine that they can reach",
				c.source(a.key), *a.advertised))
		case *a.advertised == "" && isUnspecified(a.listen):
			host, err := c.reachableHost(machine)
			if err != nil {
				return fmt.Errorf("%s is %s, which other nodes cannot dial, and %w; set %s to an address that they can reach",
					c.source(a.listenKey), a.listen, err, a.key)
			}
			*a.advertised = net.JoinHostPort(host, anyPort)
		}
	}
	return errors.Join(errs...)
}

// reachableHost returns a host at which other nodes reach this machine.
func (c *Config) reachableHost(machine ownaddr.Machine) (string, error) {
	n := &c.node
	for _, addr := range []string{n.GossipAdvertise, n.MeshAdvertise} {
		if addr != "" {
			return hostOf(addr), nil
		}
	}
	for _, addr := range []string{n.GossipAddr, n.MeshAddr} {
		if !isUnspecified(addr) && !c.isLoopback(addr) {
			return hostOf(addr), nil
		}
	}
	own, err := machine.Toward(c.locateSeeds().addrs)
	return own.String(), err
}

// seedLocations says where the seeds are.
type seedLocations struct {
	// addrs are their IP addresses beyond loopback, and onLoopback is set if they have others.
	addrs      []netip.Addr
	onLoopback bool
	// remote is set if the ring extends beyond loopback. It does if a name has no address yet, like that of a service whose
	// first copy is starting. It also does if a seed has this machine's host name, which many systems resolve to a loopback
	// address, unlike the other machines.
	remote bool
}

func (c *Config) locateSeeds() (seeds seedLocations) {
	var hosts []string
	for _, seed := range c.names.seeds(c.node.Seeds) {
		hosts = append(hosts, hostOf(seed))
	}
	found, _ := c.names.lookUpAll(context.Background(), slices.Values(hosts), startLookupTimeout)
	for _, text := range slices.Concat(slices.Collect(maps.Values(found))...) {
		addr, err := netip.ParseAddr(text)
		if err == nil && !addr.IsLoopback() && !addr.IsUnspecified() {
			seeds.addrs = append(seeds.addrs, addr.Unmap())
		} else {
			seeds.onLoopback = true
		}
	}
	slices.SortFunc(seeds.addrs, netip.Addr.Compare) // Every start chooses the same route.
	seeds.remote = len(seeds.addrs) > 0 || slices.ContainsFunc(hosts, func(host string) bool { return found[host] == nil || isOwnName(host) })
	return seeds
}

// isOwnName reports whether host is this machine's host name, with or without a domain.
func isOwnName(host string) bool {
	own, err := os.Hostname()
	own, _, _ = strings.Cut(own, ".")
	host, _, _ = strings.Cut(host, ".")
	return err == nil && own != "localhost" && strings.EqualFold(host, own)
}

// besides returns the address for a second listener on the host of addr. It picks a free port if addr does.
func besides(addr, port string) string {
	if strings.HasSuffix(addr, ":"+anyPort) {
		port = anyPort
	}
	return net.JoinHostPort(hostOf(addr), port)
}

// hostOf returns the host of an address that was validated when it was set.
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

func isUnspecified(addr string) bool { return net.ParseIP(hostOf(addr)).IsUnspecified() }
