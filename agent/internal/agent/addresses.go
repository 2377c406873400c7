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
	// No node dials a client, so its mesh can stay on loopback.
	followsGossip := !c.given("mesh_addr") && n.Role == chord.RoleMember && !c.isLoopback(n.GossipAddr)
	if followsGossip {
		n.MeshAddr = besides(n.GossipAddr, meshPort)
	}
	if followsGossip && n.MeshAdvertise == "" && n.GossipAdvertise != "" {
		n.MeshAdvertise = net.JoinHostPort(hostOf(n.GossipAdvertise), anyPort)
	}
	return c.deriveAdvertised(machine)
}

// deriveGossipAddr moves gossip from its default on loopback to the host of mesh_addr, or else to the route to the seeds.
// Seeds alone move only a node that is secured.
func (c *Config) deriveGossipAddr(machine ownaddr.Machine) error {
	n := &c.node
	port := gossipPort
	if n.Role == chord.RoleClient && c.place != Standalone {
		port = anyPort // A machine may run many hosts, and a member beside them.
	}
	switch {
	case c.given("gossip_addr"):
		return nil
	case !c.isLoopback(n.MeshAddr):
		n.GossipAddr = besides(n.MeshAddr, port)
		return nil
	case c.given("mesh_addr"), !c.given("secret") && !c.hasCertificates():
		return nil
	}
	seeds, remote := c.locateSeeds()
	if !remote {
		return nil
	}
	own, err := machine.Toward(seeds)
	if err != nil {
		return fmt.Errorf("gossip_addr: not set, and no route to a seed is known: %w; set it to an address that the other nodes can reach", err)
	}
	n.GossipAddr = net.JoinHostPort(own.String(), port)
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
	seeds, _ := c.locateSeeds()
	own, err := machine.Toward(seeds)
	return own.String(), err
}

// locateSeeds returns the seeds' IP addresses beyond loopback, and whether the ring extends beyond loopback. It does if a
// name has no address yet, like that of a service whose first copy is starting. It also does if a seed has this machine's
// host name, which many systems resolve to a loopback address, unlike the other machines.
func (c *Config) locateSeeds() (addrs []netip.Addr, remote bool) {
	var hosts []string
	for _, seed := range c.names.seeds(c.node.Seeds) {
		hosts = append(hosts, hostOf(seed))
	}
	found, _ := c.names.lookUpAll(context.Background(), slices.Values(hosts), startLookupTimeout)
	for _, text := range slices.Concat(slices.Collect(maps.Values(found))...) {
		addr, err := netip.ParseAddr(text)
		if err == nil && !addr.IsLoopback() && !addr.IsUnspecified() {
			addrs = append(addrs, addr.Unmap())
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare) // Every start chooses the same route.
	return addrs, len(addrs) > 0 || slices.ContainsFunc(hosts, func(host string) bool { return found[host] == nil || isOwnName(host) })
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
