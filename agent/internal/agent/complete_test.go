package agent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// mustLoad loads values as the configuration of an agent or a plugin.
func mustLoad(t *testing.T, place Place, values map[string]string) *Config {
	t.Helper()
	c, err := Load(fromHost(values), nil, place)
	require.NoError(t, err)
	return c
}

func TestInvalidPodSettings(t *testing.T) {
	for want, values := range map[string]map[string]string{
		"statefulset: only for an agent": {"statefulset": "kv"},
		"such as kv-0":                   {"statefulset": "kv", "data_dir": "d", "name": "a"},
		"conflicts with leave_on_stop":   {"statefulset": "kv", "data_dir": "d", "name": "kv-0", "leave_on_stop": "true"},
		"remove expect":                  {"statefulset": "kv", "data_dir": "d", "name": "kv-0", "expect": "3"},
		"run the agent in a pod":         {"statefulset": "kv", "data_dir": "d", "name": "kv-0"},
		"rejoin: only for an agent":      {"rejoin": "today"},
		"expected a random UUID":         {"initial_management_token": "00000000-0000-0000-0000-000000000002"},
	} {
		_, err := Load(fromHost(values), nil, Standalone)
		require.ErrorContains(t, err, want)
	}
}

func TestDerived(t *testing.T) {
	c := mustLoad(t, Standalone, map[string]string{"data_dir": "d"})
	require.Equal(t, 1, c.node.Expect, "without seeds it bootstraps alone")
	require.False(t, c.node.Memory)

	c = mustLoad(t, Standalone, map[string]string{"data_dir": "d", "seeds": "127.0.0.1:1"})
	require.Zero(t, c.node.Expect, "with seeds it joins")

	c = mustLoad(t, Standalone, map[string]string{"role": "client", "seeds": "127.0.0.1:1"})
	require.Zero(t, c.node.Expect)
	require.False(t, c.node.Memory)
	other := mustLoad(t, Standalone, map[string]string{"role": "client", "seeds": "127.0.0.1:1"})
	require.NotEqual(t, other.node.Name, c.node.Name, "a machine may run many clients")
	require.LessOrEqual(t, len(c.node.Name), 64)

	c = mustLoad(t, InPlugin, nil)
	require.Equal(t, chord.RoleMember, c.node.Role)
	require.True(t, c.node.Memory)
	require.Equal(t, 1, c.node.Expect)
	require.Equal(t, "127.0.0.1:0", c.node.GossipAddr)
	require.Equal(t, "127.0.0.1:0", c.node.MeshAddr)
	require.Empty(t, c.httpAddr)

	c = mustLoad(t, InPlugin, map[string]string{"seeds": "127.0.0.1:1"})
	require.Equal(t, chord.RoleClient, c.node.Role, "a plugin with seeds and no storage")

	c = mustLoad(t, InPlugin, map[string]string{"seeds": "127.0.0.1:1", "data_dir": "d"})
	require.Equal(t, chord.RoleMember, c.node.Role)
	c = mustLoad(t, InPlugin, map[string]string{"seeds": "127.0.0.1:1", "memory": "true"})
	require.Equal(t, chord.RoleMember, c.node.Role)
}

func TestContradictions(t *testing.T) {
	for _, test := range []struct {
		name   string
		place  Place
		values map[string]string
		want   string
	}{
		{"no storage", Standalone, map[string]string{"seeds": "a:1"}, "data_dir: not set"},
		{"no storage, explicitly", Standalone, map[string]string{"memory": "false"}, "data_dir: not set"},
		{"a plugin without storage", InPlugin, map[string]string{"name": "a"}, "data_dir: not set, so the host's data would be lost"},
		{"an embedded node without storage", Embedded, map[string]string{"ring_name": "a"}, "data_dir: not set, so the host's data would be lost"},
		{"a socket without storage", Standalone, map[string]string{"postgres_socket": "/run/c/.s.PGSQL.5432"}, "data_dir: not set, so the host's data would be lost"},
		{"both disk and memory", Standalone, map[string]string{"data_dir": "d", "memory": "true"}, "remove one of them"},
		{"neither expect nor seeds", Standalone, map[string]string{"memory": "true", "expect": "0"}, "expect: is 0 and there are no seeds"},
		{"client alone", Standalone, map[string]string{"role": "client"}, "seeds: not set"},
		{"client with data", Standalone, map[string]string{"role": "client", "seeds": "a:1", "data_dir": "d"}, "data_dir: not supported for a client"},
		{"client in memory", Standalone, map[string]string{"role": "client", "seeds": "a:1", "memory": "true"}, "memory: not supported for a client"},
		{"client that bootstraps", Standalone, map[string]string{"role": "client", "seeds": "a:1", "expect": "3"}, "expect: not supported for a client"},
		{"member without a place for its data", InPlugin, map[string]string{"seeds": "a:1", "expect": "3"}, "to run a member, set data_dir, or memory = true"},
		{"client with replicas", InPlugin, map[string]string{"seeds": "a:1", "replicas": "3"}, "replicas: not supported for a client"},
		{"client with tokens", InPlugin, map[string]string{"seeds": "a:1", "tokens": "3"}, "tokens: not supported for a client"},
		{"client that leaves", InPlugin, map[string]string{"seeds": "a:1", "leave_on_stop": "true"}, "leave_on_stop: not supported for a client"},
		{"client that reaps", Standalone, map[string]string{"role": "client", "seeds": "a:1", "dead_member_reap_after": "1h"}, "dead_member_reap_after: not supported for a client"},
		{"client that copies", InPlugin, map[string]string{"seeds": "a:1", "sync_rate": "1MiB"}, "sync_rate: not supported for a client"},
		{"client that repairs", InPlugin, map[string]string{"seeds": "a:1", "repair_rate": "1MiB"}, "repair_rate: not supported for a client"},
		{"plugin's log", InPlugin, map[string]string{"log_json": "true"}, "log_json: not supported in a plugin"},
		{"embedded node's log", Embedded, map[string]string{"log_json": "true"}, "log_json: not supported in a plugin"},
		{"embedded node's level", Embedded, map[string]string{"log_level": "warn"}, "log_level: not supported in an embedded node"},
		{"one port for gossip and mesh", Standalone, map[string]string{"mesh_addr": "127.0.0.1:7946"}, `mesh_addr: "127.0.0.1:7946" is also used by gossip_addr`},
		{"one port for mesh and HTTP", Standalone, map[string]string{"http_addr": "127.0.0.1:7947"}, `http_addr: "127.0.0.1:7947" is also used by mesh_addr`},
		{"incomplete TLS", Standalone, map[string]string{"tls_ca": "x", "tls_cert": "y"}, "tls_key: not set, but tls_cert is set, and mesh TLS requires all of"},
		{"missing TLS files", Standalone, map[string]string{"tls_ca": "none", "tls_cert": "none", "tls_key": "none"}, "tls_ca: open none"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := Load(fromHost(test.values), nil, test.place)
			require.ErrorContains(t, err, test.want)
		})
	}
}

func TestTLSFiles(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, pki.Write(dir))
	empty := filepath.Join(dir, "empty.pem")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	ca, cert, key := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	_, err := Load(fromHost(map[string]string{"tls_ca": empty, "tls_cert": cert, "tls_key": key}), nil, Standalone)
	require.ErrorContains(t, err, "tls_ca: no PEM certificate found in "+empty)
	_, err = Load(fromHost(map[string]string{"tls_ca": ca, "tls_cert": ca, "tls_key": key}), nil, Standalone)
	require.ErrorContains(t, err, "tls_cert and tls_key: ")
}

func TestSafety(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, pki.Write(dir))
	with := func(more ...string) map[string]string {
		values := map[string]string{}
		for i := 0; i < len(more); i += 2 {
			values[more[i]] = more[i+1]
		}
		return values
	}
	tls := []string{"tls_ca", filepath.Join(dir, "ca.pem"), "tls_cert", filepath.Join(dir, "cert.pem"), "tls_key", filepath.Join(dir, "key.pem")}
	const noSecret, noKey, noTLS, openHTTP = "secret: not set", "gossip_key: not set", "tls_ca: not set", "http_tls_cert is not set"
	for _, test := range []struct {
		name      string
		values    map[string]string
		want, not []string
	}{
		{"loopback", with("gossip_addr", "localhost:1", "mesh_addr", "[::1]:2", "http_addr", "127.9.9.9:3"), nil, nil},
		{"gossip", with("gossip_addr", "10.0.0.1:1"), []string{noSecret}, []string{openHTTP}},
		{"mesh", with("mesh_addr", "0.0.0.0:1"), []string{noSecret}, []string{openHTTP}},
		{"no TLS", with("gossip_addr", "10.0.0.1:1", "gossip_key", key32), []string{noTLS}, []string{noKey, openHTTP}},
		{"no key", with(append(tls, "mesh_addr", "10.0.0.1:1")...), []string{noKey}, []string{noTLS, openHTTP}},
		{"protected", with(append(tls, "mesh_addr", "10.0.0.1:1", "gossip_addr", "10.0.0.1:2", "gossip_key", key32)...), nil, nil},
		{"secret", with("gossip_addr", "10.0.0.1:2", "secret", key32), nil, nil},
		{"HTTP beside a secret", with("http_addr", ":1", "secret", key32), []string{openHTTP}, []string{noSecret}},
		{"HTTP", with(append(tls, "http_addr", "[::]:1", "gossip_key", key32)...), []string{openHTTP}, []string{noKey, noTLS}},
		{"HTTP over TLS", with("http_addr", "[::]:1", "http_tls_cert", filepath.Join(dir, "cert.pem"), "http_tls_key", filepath.Join(dir, "key.pem")), nil, nil},
		{"no HTTP", with("http_addr", ""), nil, nil},
		{"unresolvable name", with("http_addr", "nowhere.invalid:1"), []string{openHTTP}, nil},
		{"insecure", with("gossip_addr", "10.0.0.1:1", "http_addr", "10.0.0.1:2", "insecure", "true"), nil, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := Load(fromHost(test.values), nil, Standalone)
			if test.want == nil {
				require.NoError(t, err)
				return
			}
			for _, want := range append(test.want, "insecure = true") {
				require.ErrorContains(t, err, want)
			}
			for _, not := range test.not {
				require.NotContains(t, err.Error(), not)
			}
		})
	}
	c := mustLoad(t, Standalone, with("gossip_addr", "10.0.0.1:1", "http_addr", "10.0.0.1:2", "insecure", "true"))
	require.Len(t, c.Unprotected(), 2, "each missing protection is logged")
}

// TestHosts checks that an API on loopback accepts only this machine's names.
func TestHosts(t *testing.T) {
	for _, test := range []struct {
		addr, names string
		want        []string
	}{
		{"127.0.0.1:8500", "", []string{"127.0.0.1"}},
		{"localhost:8500", "node1.example", []string{"localhost", "node1.example"}},
		{"10.0.0.1:8500", "", nil},
		{"10.0.0.1:8500", "node1.example", []string{"10.0.0.1", "node1.example"}},
	} {
		values := map[string]string{"http_addr": test.addr, "insecure": "true"}
		if test.names != "" {
			values["http_hosts"] = test.names
		}
		require.Equal(t, test.want, mustLoad(t, Standalone, values).hosts(), test.addr)
	}
}
