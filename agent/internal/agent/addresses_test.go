package agent

import (
	"context"
	"net"
	"net/netip"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/base/ownaddr"
)

// twoNetworks returns a machine with 10.0.0.1 on its default route, and 10.9.0.1 in a second network.
func twoNetworks() ownaddr.Machine {
	first, second := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.9.0.1")
	return ownaddr.Machine{
		Addrs: func() ([]netip.Addr, error) { return []netip.Addr{second, first}, nil },
		Source: func(to netip.Addr) (netip.Addr, bool) {
			if netip.PrefixFrom(second, 16).Contains(to) {
				return second, true
			}
			return first, to.Is4()
		},
	}
}

// deriveOn returns the configuration that the given pairs of keys and values have on a machine, with a DNS of its own.
func deriveOn(t *testing.T, machine ownaddr.Machine, place Place, pairs ...string) (*Config, error) {
	t.Helper()
	own, err := os.Hostname()
	require.NoError(t, err)
	records := map[string][]string{"app": {"fd00::7", "10.9.0.7"}, "localhost": {"127.0.0.1"}, own: {"127.0.1.1"}}
	given := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		given[pairs[i]] = pairs[i+1]
	}
	c := &Config{place: place, from: map[string]string{}}
	for _, s := range Settings {
		if def := s.defaultAt(place); def != "" {
			require.NoError(t, s.set(c, def))
		}
		if value, ok := given[s.Key]; ok {
			c.from[s.Key] = s.Key
			require.NoError(t, s.set(c, value))
		}
	}
	c.derive()
	c.names = c.newHostNames()
	c.names.lookup = func(_ context.Context, host string) ([]string, error) {
		if net.ParseIP(host) != nil {
			return []string{host}, nil
		}
		if records[host] == nil {
			return nil, &net.DNSError{Name: host, IsNotFound: true}
		}
		return records[host], nil
	}
	return c, c.deriveAddressesOn(machine)
}

func TestDefaultAddresses(t *testing.T) {
	own, err := os.Hostname()
	require.NoError(t, err)
	member := func(more ...string) []string { return append([]string{"data_dir", "d", "secret", key32}, more...) }
	for _, test := range []struct {
		name  string
		given []string
		// want has gossip_addr, mesh_addr, gossip_advertise and mesh_advertise.
		want [4]string
	}{
		{"route to a name", member("seeds", "app"), [4]string{"10.9.0.1:7946", "10.9.0.1:7947"}},
		{"route to an address", member("seeds", "10.0.0.9:8000"), [4]string{"10.0.0.1:7946", "10.0.0.1:7947"}},
		{"name without an address yet", member("seeds", "late"), [4]string{"10.0.0.1:7946", "10.0.0.1:7947"}},
		{"own address among the seeds", member("seeds", "10.0.0.9,10.9.0.1"), [4]string{"10.9.0.1:7946", "10.9.0.1:7947"}},
		{"own name on loopback", member("seeds", own), [4]string{"10.0.0.1:7946", "10.0.0.1:7947"}},
		{"own name among others", member("seeds", own+",app"), [4]string{"10.9.0.1:7946", "10.9.0.1:7947"}},
		{"seeds on loopback", member("seeds", "localhost,127.0.0.2"), [4]string{"127.0.0.1:0", "127.0.0.1:0"}},
		{"no seeds", member(), [4]string{"127.0.0.1:0", "127.0.0.1:0"}},
		{"no secret", []string{"data_dir", "d", "seeds", "app", "insecure", "true"}, [4]string{"127.0.0.1:0", "127.0.0.1:0"}},
		{"gossip in plaintext", []string{"gossip_addr", "10.0.0.1", "insecure", "true"}, [4]string{"10.0.0.1:7946", "127.0.0.1:0"}},
		{"mesh in plaintext", []string{"mesh_addr", "10.0.0.1", "insecure", "true"}, [4]string{"127.0.0.1:0", "10.0.0.1:7947"}},
		{"certificates", []string{"data_dir", "d", "seeds", "app", "gossip_key", key32, "tls_ca", "ca.pem"}, [4]string{"10.9.0.1:7946", "10.9.0.1:7947"}},
		{"a host's client", []string{"secret", key32, "seeds", "app"}, [4]string{"10.9.0.1:0", "127.0.0.1:0"}},
		{"gossip alone", member("gossip_addr", "10.0.0.1"), [4]string{"10.0.0.1:7946", "10.0.0.1:7947"}},
		{"gossip on a free port", member("gossip_addr", "10.0.0.1:0"), [4]string{"10.0.0.1:0", "10.0.0.1:0"}},
		{"gossip on loopback", member("seeds", "app", "gossip_addr", "127.0.0.1:1"), [4]string{"127.0.0.1:1", "127.0.0.1:0"}},
		{"mesh alone", member("seeds", "app", "mesh_addr", "10.0.0.1:2"), [4]string{"10.0.0.1:7946", "10.0.0.1:2"}},
		{"port alone", member("seeds", "app", "gossip_addr", ":8000"), [4]string{"0.0.0.0:8000", "0.0.0.0:7947", "10.9.0.1:0", "10.9.0.1:0"}},
		{"all interfaces", member("gossip_addr", "0.0.0.0", "mesh_addr", "::"), [4]string{"0.0.0.0:7946", "[::]:7947", "10.0.0.1:0", "10.0.0.1:0"}},
		{"one on all interfaces", member("gossip_addr", ":1", "mesh_addr", "10.9.0.1"), [4]string{"0.0.0.0:1", "10.9.0.1:7947", "10.9.0.1:0"}},
		{"behind NAT", member("seeds", "app", "gossip_advertise", "10.5.5.5"), [4]string{"10.9.0.1:7946", "10.9.0.1:7947", "10.5.5.5:0", "10.5.5.5:0"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			c, err := deriveOn(t, twoNetworks(), InPlugin, test.given...)
			require.NoError(t, err)
			require.Equal(t, test.want, [4]string{c.node.GossipAddr, c.node.MeshAddr, c.node.GossipAdvertise, c.node.MeshAdvertise})
		})
	}
}

func TestAmbiguousAddressIsNotGuessed(t *testing.T) {
	machine := twoNetworks()
	machine.Source = func(netip.Addr) (netip.Addr, bool) { return netip.Addr{}, false }
	_, err := deriveOn(t, machine, Standalone, "data_dir", "d", "secret", key32, "seeds", "late")
	require.ErrorContains(t, err, "gossip_addr: not set, and no route to a seed is known: this machine has several addresses")
	_, err = deriveOn(t, machine, Standalone, "data_dir", "d", "secret", key32, "gossip_addr", ":7946")
	require.ErrorContains(t, err, "set gossip_advertise")
}

func TestSeedsWithoutPorts(t *testing.T) {
	c, err := deriveOn(t, twoNetworks(), Standalone, "secret", key32, "seeds", `app.default.svc., 10.0.0.2,[fd00::1],fd00::2,{{ "10.0.0.3" }},b:1`)
	require.NoError(t, err)
	require.Equal(t, []string{"app.default.svc.:7946", "10.0.0.2:7946", "[fd00::1]:7946", "[fd00::2]:7946", "10.0.0.3:7946", "b:1"}, c.node.Seeds)
	for _, seed := range []string{"7946", ":7946", "fd00::1:7946", "10.0.0.256", "a b", key32} {
		require.Error(t, CheckValue("seeds", seed), seed)
	}
}

func TestRemoteSeedsWithoutSecret(t *testing.T) {
	for _, seeds := range []string{"app", "10.0.0.1,10.0.0.2"} {
		_, err := deriveOn(t, twoNetworks(), InPlugin, "data_dir", "d", "seeds", seeds, "expect", "3")
		require.ErrorContains(t, err, "secret: not set, so the node listens only on loopback", seeds)
	}
	for _, mayWork := range [][]string{
		{"seeds", "late"}, {"seeds", "10.0.0.1"}, {"seeds", "localhost,app"},
		{"seeds", "app", "expect", "1"}, {"seeds", "app", "role", "client"}, {"seeds", "app", "insecure", "true"},
	} {
		c, err := deriveOn(t, twoNetworks(), Standalone, mayWork...)
		require.NoError(t, err, mayWork)
		require.ErrorContains(t, c.stranded, "secret: not set", mayWork)
	}
	c, err := deriveOn(t, twoNetworks(), Standalone, "seeds", "localhost")
	require.NoError(t, err)
	require.NoError(t, c.stranded)
}
