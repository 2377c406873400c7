// Package ownaddr finds the IP address at which other machines reach this one. It asks only the kernel, and sends nothing.
package ownaddr

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// Machine is the part of a machine's network configuration from which an address is chosen.
type Machine struct {
	// Addrs returns the addresses of the interfaces that are up.
	Addrs func() ([]netip.Addr, error)
	// Source returns the source address of the route to an address, or false if there is no route.
	Source func(to netip.Addr) (netip.Addr, bool)
}

// Local returns this machine.
func Local() Machine { return Machine{Addrs: interfaceAddrs, Source: source} }

// Toward returns the machine's address on the route to peers, which may include the machine itself. It prefers IPv4, as
// the listeners do, and then an address that is among peers, because the others know the machine by that one. If no peer
// has a route, it returns the result of Default.
func (m Machine) Toward(peers []netip.Addr) (netip.Addr, error) {
	var sources []netip.Addr
	for _, peer := range peers {
		from, ok := m.Source(peer)
		if ok && from.IsGlobalUnicast() {
			sources = append(sources, from)
		}
	}
	sources = preferIPv4(sources)
	if len(sources) == 0 {
		return m.Default()
	}
	listed := slices.IndexFunc(sources, func(from netip.Addr) bool { return slices.Contains(peers, from) })
	return sources[max(0, listed)], nil
}

// Default returns the machine's only address, or else that of its default route. It prefers IPv4.
func (m Machine) Default() (netip.Addr, error) {
	own, err := m.Addrs()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("list this machine's addresses: %w", err)
	}
	own = preferIPv4(slices.DeleteFunc(own, func(addr netip.Addr) bool { return !addr.IsGlobalUnicast() }))
	switch len(own) {
	case 0:
		return netip.Addr{}, errors.New("this machine has no address that other machines can reach")
	case 1:
		return own[0], nil
	}
	// These addresses are reserved for documentation, so only a default route leads to them.
	for _, anywhere := range []string{"203.0.113.1", "2001:db8::1"} {
		from, ok := m.Source(netip.MustParseAddr(anywhere))
		if ok && from.IsGlobalUnicast() {
			return from, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("this machine has several addresses, %v, and no default route", own)
}

// preferIPv4 returns the IPv4 addresses among addrs, or all of them if there is none.
func preferIPv4(addrs []netip.Addr) []netip.Addr {
	if slices.ContainsFunc(addrs, netip.Addr.Is4) {
		return slices.DeleteFunc(addrs, netip.Addr.Is6)
	}
	return addrs
}

// source connects a UDP socket, which selects a route without sending a packet.
func source(to netip.Addr) (netip.Addr, bool) {
	const discardPort = 9
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, discardPort)))
	if err != nil {
		return netip.Addr{}, false
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), true
}

func interfaceAddrs() ([]netip.Addr, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var own []netip.Addr
	for _, one := range interfaces {
		if one.Flags&net.FlagUp == 0 {
			continue
		}
		addrs, err := one.Addrs()
		if err != nil {
			return nil, err
		}
		for _, addr := range addrs {
			prefix, err := netip.ParsePrefix(addr.String())
			if err == nil {
				own = append(own, prefix.Addr())
			}
		}
	}
	return own, nil
}
