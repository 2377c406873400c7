package ownaddr

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func parse(list string) (addrs []netip.Addr) {
	for text := range strings.FieldsSeq(list) {
		addrs = append(addrs, netip.MustParseAddr(text))
	}
	return addrs
}

// machineWith returns a machine that has a route to the /24 around each of its addresses, and maybe a default route.
func machineWith(own, defaultSource string) Machine {
	return Machine{
		Addrs: func() ([]netip.Addr, error) { return parse(own), nil },
		Source: func(to netip.Addr) (netip.Addr, bool) {
			for _, addr := range parse(own) {
				if netip.PrefixFrom(addr, 24).Contains(to) {
					return addr, true
				}
			}
			from, err := netip.ParseAddr(defaultSource)
			return from, err == nil && from.Is4() == to.Is4()
		},
	}
}

func TestToward(t *testing.T) {
	for _, test := range []struct{ name, own, defaultSource, peers, want string }{
		{"route", "10.0.0.1 10.0.1.1", "10.0.0.1", "10.0.1.2", "10.0.1.1"},
		{"listed", "10.0.0.1 10.0.1.1", "10.0.0.1", "10.0.0.2 10.0.1.1", "10.0.1.1"},
		{"IPv4 first", "10.0.0.1 fd00::1", "", "fd00::2 10.0.0.2", "10.0.0.1"},
		{"IPv6 peers", "10.0.0.1 fd00::1", "", "fd00::2", "fd00::1"},
		{"peer on loopback", "127.0.0.1 10.0.0.1", "", "127.0.0.2", "10.0.0.1"},
		{"only address", "127.0.0.1 fe80::1 169.254.0.1 10.0.0.1 fd00::1", "", "", "10.0.0.1"},
		{"only IPv6", "127.0.0.1 fe80::1 fd00::1", "", "", "fd00::1"},
		{"default route", "172.17.0.1 10.0.0.1", "10.0.0.1", "", "10.0.0.1"},
	} {
		got, err := machineWith(test.own, test.defaultSource).Toward(parse(test.peers))
		require.NoError(t, err, test.name)
		require.Equal(t, test.want, got.String(), test.name)
	}
	_, err := machineWith("127.0.0.1", "").Toward(parse("10.0.0.2"))
	require.ErrorContains(t, err, "no address")
	_, err = machineWith("10.0.0.1 10.0.1.1", "").Toward(nil)
	require.ErrorContains(t, err, "several addresses, [10.0.0.1 10.0.1.1]")
}

func TestLocalKnowsLoopback(t *testing.T) {
	loopback := netip.MustParseAddr("127.0.0.1")
	own, err := Local().Addrs()
	require.NoError(t, err)
	require.Contains(t, own, loopback)
	from, ok := Local().Source(loopback)
	require.True(t, ok)
	require.Equal(t, loopback, from)
}
