package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// key32 is a gossip key.
const key32 = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="

func fromFlags(values map[string]string) Layer {
	return Layer{Values: values, Label: func(key string) string { return "-" + strings.ReplaceAll(key, "_", "-") }}
}

func fromHost(values map[string]string) Layer {
	return Layer{Values: values, Label: func(key string) string { return key }}
}

func writeConfig(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "agent.hcl")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestNoSettings(t *testing.T) {
	c, err := Load(fromFlags(nil), nil, Standalone)
	require.NoError(t, err)
	host, err := os.Hostname()
	require.NoError(t, err)
	require.Equal(t, host, c.node.Name)
	require.True(t, c.node.Memory)
	require.Equal(t, 1, c.node.Expect)
	require.Equal(t, "127.0.0.1:7946", c.node.GossipAddr)
	require.Equal(t, "127.0.0.1:7947", c.node.MeshAddr)
	require.Equal(t, "127.0.0.1:8500", c.httpAddr)
	require.Equal(t, 8<<20, c.node.MaxValueSize)
	require.Equal(t, 512<<10, c.httpMaxValueSize)
	require.Equal(t, 10*time.Second, c.sessionTTLMin)
	require.Equal(t, 10*time.Minute, c.node.MaxClockDrift)
	require.Zero(t, c.node.Replicas, "an existing ring has its own value")
	require.Zero(t, c.node.ReapAfter, "the node chooses")
	require.Zero(t, c.node.SyncRate, "adaptive")
	require.Equal(t, 4<<20, c.node.RepairRate)
	require.Empty(t, c.leaveOnStop)
}

func TestPrecedence(t *testing.T) {
	file := writeConfig(t, `
		name        = "file"
		expect      = 3
		memory      = true
		seeds       = ["127.0.0.1:1", "127.0.0.1:2"]
		log_level   = "warn"
		gossip_addr = "127.0.0.1:4"
	`)
	environ := []string{"CHORD_NAME=environment", "CHORD_EXPECT=4", "CHORD_GOSSIP_ADDR=", "CHORD_CONFIG=" + file}
	c, err := Load(fromFlags(map[string]string{"name": "flag"}), environ, Standalone)
	require.NoError(t, err)
	require.Equal(t, "flag", c.node.Name, "the flag wins")
	require.Equal(t, 4, c.node.Expect, "then the environment")
	require.Equal(t, "warn", c.logLevel, "then the file")
	require.Equal(t, []string{"127.0.0.1:1", "127.0.0.1:2"}, c.node.Seeds)
	require.True(t, c.node.Memory)
	require.Equal(t, "127.0.0.1:4", c.node.GossipAddr, "an empty variable is not set")
	require.Equal(t, "127.0.0.1:7947", c.node.MeshAddr, "then the default")

	// The flag and the environment name different files.
	other := writeConfig(t, `name = "other"`+"\n"+`seeds = "127.0.0.1:9"`+"\n"+`memory = "true"`)
	c, err = Load(fromFlags(map[string]string{"config": other}), []string{"CHORD_CONFIG=" + file}, Standalone)
	require.NoError(t, err)
	require.Equal(t, "other", c.node.Name)
	require.Equal(t, []string{"127.0.0.1:9"}, c.node.Seeds)
	require.Zero(t, c.node.Expect, "with seeds it joins and never bootstraps")

	// An invalid value is rejected even if it is overridden.
	_, err = Load(fromFlags(map[string]string{"replicas": "3"}), []string{"CHORD_REPLICAS=7"}, Standalone)
	require.EqualError(t, err, `CHORD_REPLICAS: invalid value "7"; expected 1 to 5`)
}

// Every setting can be set from every source.
func TestEverySetting(t *testing.T) {
	tls := t.TempDir()
	require.NoError(t, pki.Write(tls))
	values := map[string]string{
		"name": "n", "role": "member", "zone": "z", "data_dir": "d", "memory": "false", "gossip_addr": "127.0.0.1:1", "gossip_advertise": "127.0.0.2:1",
		"gossip_key": key32 + ",a2tra2tra2tra2tra2traw==", "mesh_addr": "127.0.0.1:2", "mesh_advertise": "127.0.0.2:2", "http_addr": "127.0.0.1:3", "http_hosts": "a.example,b", "seeds": "127.0.0.1:4,localhost:5",
		"expect": "3", "intended_members": "2", "restored_disks": "monday", "max_ring_level": "3", "replicas": "2", "tokens": "8", "profile": "wan", "max_value_size": "1000", "http_max_value_size": "100",
		"max_clock_drift": "5s", "session_ttl_min": "2s", "max_outgoing": "7", "log_level": "debug", "log_json": "true", "insecure": "true",
		"metrics_addr": "127.0.0.1:6", "snapshot_dir": "s", "snapshot_interval": "2h", "snapshot_increment": "5s", "snapshot_keep": "3", "snapshot_keep_days": "2", "snapshot_recipients": newAgeKey(t).Recipient().String(),
		"leave_on_stop": "true", "dead_member_reap_after": "off", "sync_rate": "3MiB", "repair_rate": "5000",
		"tls_ca": filepath.Join(tls, "ca.pem"), "tls_cert": filepath.Join(tls, "cert.pem"), "tls_key": filepath.Join(tls, "key.pem"),
		"tls_peers": "any", "http_tls_ca": filepath.Join(tls, "ca.pem"), "http_tls_cert": filepath.Join(tls, "cert.pem"), "http_tls_key": filepath.Join(tls, "key.pem"),
		"ring_name": "prod", "datacenter": "east", "default_token": "5b1e0c77-3f2a-4d69-9a41-c08e6d2f7b13",
		"rejoin": "monday", "initial_management_token": "5c1f0a52-7d0e-4b6f-9a53-0e6f4d1c2b3a",
		"recovery_token": "0123456789abcdefghij", "ui": "false", "audit_log": filepath.Join(tls, "audit"),
		"postgres_socket": "/run/c/.s.PGSQL.5432", "postgres_socket_group": "vault", "postgres_prefix": "vault/",
		"postgres_mirror_memory": "32MiB", "postgres_mirror_dir": tls, "postgres_session_ttl": "3s",
	}
	require.Len(t, values, len(Settings)-4, "all but config, secret, which replaces others, http_socket_group, which needs another http_addr, and statefulset, which needs a pod")
	environ, file := []string{}, ""
	for key, v := range values {
		environ = append(environ, Variable(key)+"="+v)
		file += key + " = \"" + v + "\"\n"
	}
	for name, from := range map[string]func() (*Config, error){
		"flags":       func() (*Config, error) { return Load(fromFlags(values), nil, Standalone) },
		"environment": func() (*Config, error) { return Load(fromFlags(nil), environ, Standalone) },
		"file": func() (*Config, error) {
			return Load(fromFlags(map[string]string{"config": writeConfig(t, file)}), nil, Standalone)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := from()
			require.NoError(t, err)
			require.NotNil(t, c.node.TLS)
			require.NotNil(t, c.certificate)
			require.NotNil(t, c.httpCertificate)
			c.node.TLS, c.node.RenewTLS, c.node.Trusts = nil, nil, nil // functions cannot be compared
			require.Equal(t, chord.Config{
				Name: "n", Role: chord.RoleMember, Zone: "z", DataDir: "d", GossipAddr: "127.0.0.1:1", GossipAdvertise: "127.0.0.2:1",
				GossipKeys: [][]byte{[]byte("\x00\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10\x11\x12\x13\x14\x15\x16\x17\x18\x19\x1a\x1b\x1c\x1d\x1e\x1f"), []byte("kkkkkkkkkkkkkkkk")},
				MeshAddr:   "127.0.0.1:2", MeshAdvertise: "127.0.0.2:2", Seeds: []string{"127.0.0.1:4", "localhost:5"},
				Expect: 3, IntendedMembers: 2, RestoredDisks: "monday", MaxRingLevel: 3, Replicas: 2, Tokens: 8, GossipProfile: "wan", MaxValueSize: 1000, MaxClockDrift: 5 * time.Second, MaxOutgoing: 7,
				RingName: "prod", Datacenter: "east", ReapAfter: -1, SyncRate: 3 << 20, RepairRate: 5000,
			}, c.node)
			require.Equal(t, "127.0.0.1:3", c.httpAddr)
			require.Equal(t, []string{"127.0.0.1", "a.example", "b"}, c.hosts())
			require.Equal(t, 100, c.httpMaxValueSize)
			require.Equal(t, 2*time.Second, c.sessionTTLMin)
			require.Equal(t, "debug", c.logLevel)
			require.True(t, c.json)
			require.True(t, c.insecure)
			require.Equal(t, "0123456789abcdefghij", c.recoveryToken)
			require.Equal(t, "east", c.datacenter)
			require.Equal(t, "5b1e0c77-3f2a-4d69-9a41-c08e6d2f7b13", c.defaultToken)
			require.Equal(t, filepath.Join(tls, "audit"), c.auditLog)
			require.Equal(t, leaveAlways, c.leaveOnStop)
			require.Equal(t, postgresSettings{"/run/c/.s.PGSQL.5432", "vault", "vault/", 32 << 20, tls, 3 * time.Second}, c.postgres)
		})
	}
}

func TestInvalidValues(t *testing.T) {
	const anAddress = `expected host:port, such as 127.0.0.1:`
	for _, test := range []struct{ key, value, want string }{
		{"name", "", `expected 1 to 64 bytes of printable text`},
		{"name", strings.Repeat("n", 65), `expected 1 to 64 bytes of printable text`},
		{"name", "a b", `expected 1 to 64 bytes of printable text without spaces`},
		{"name", "a\nb", `expected 1 to 64 bytes of printable text`},
		{"role", "leech", `expected member or client`},
		{"data_dir", "", `expected a path`},
		{"memory", "1", `expected true or false`},
		{"gossip_addr", "7946", anAddress + "7946"},
		{"gossip_addr", "", anAddress + "7946"},
		{"gossip_advertise", "x:70000", anAddress + "7946, or a host alone: the port must be 0 to 65535"},
		{"mesh_addr", "::1:7947", anAddress + "7947, or a host alone: put an IPv6 address in brackets, as in [::1]:7947"},
		{"mesh_advertise", "x:http", anAddress + "7947, or a host alone: the port must be 0 to 65535"},
		{"http_addr", "8500", anAddress + "8500, or empty"},
		{"http_hosts", "", `expected up to 64 host names without ports, separated by commas`},
		{"http_hosts", "a,b:8500", `expected up to 64 host names without ports, separated by commas`},
		{"http_hosts", "*.example", `expected up to 64 host names without ports, separated by commas`},
		{"http_hosts", strings.Repeat("a,", 64) + "a", `expected up to 64 host names without ports, separated by commas`},
		{"seeds", "", `expected up to 64 host:port addresses, separated by commas`},
		{"seeds", "a:1,,b:2", `expected up to 64 host:port addresses, separated by commas`},
		{"seeds", "a:0", `expected up to 64 host:port addresses, separated by commas: "a:0": cannot connect to port 0`},
		{"seeds", strings.Repeat("a:1,", 64) + "a:1", `expected up to 64 host:port addresses, separated by commas`},
		{"expect", "-1", `expected 0 to 1024`},
		{"expect", "1025", `expected 0 to 1024`},
		{"expect", "three", `expected 0 to 1024`},
		{"replicas", "0", `expected 1 to 5`},
		{"replicas", "6", `expected 1 to 5`},
		{"tokens", "0", `expected 1 to 1024`},
		{"profile", "moon", `expected local, lan or wan`},
		{"max_value_size", "0", `expected 1 to 15728640 bytes`},
		{"max_value_size", "16MiB", `expected 1 to 15728640 bytes`},
		{"http_max_value_size", "15728641", `expected 1 to 15728640 bytes`},
		{"max_clock_drift", "10", `expected 1s to 24h`},
		{"max_clock_drift", "999ms", `expected 1s to 24h`},
		{"max_clock_drift", "25h", `expected 1s to 24h`},
		{"datacenter", "East", `lowercase letters`},
		{"session_ttl_min", "0s", `expected 1s to 24h`},
		{"max_outgoing", "0", `expected 1 to 4096`},
		{"log_level", "loud", `expected trace, debug, info, warn, error or off`},
		{"log_json", "yes", `expected true or false`},
		{"tls_ca", "", `expected a path`},
		{"tls_cert", "", `expected a path`},
		{"tls_key", "", `expected a path`},
		{"insecure", "1", `expected true or false`},
		{"data_dir", "~/data", `use the full path`},
		{"data_dir", `"/data"`, `remove them`},
		{"data_dir", "/da\rta", `expected a path`},
		{"gossip_addr", "::1:7946", `brackets, as in [::1]:7946`},
		{"seeds", "a:1,fe80::1:7946", `brackets, as in [fe80::1]:7946`},
		{"http_addr", "::1", `brackets, as in [::1]:8500`},
		{"config", "", `expected a path`},
		{"leave_on_stop", "on", `expected true, false or auto`},
		{"dead_member_reap_after", "999ms", `expected 1s to 720h, or off`},
		{"dead_member_reap_after", "721h", `expected 1s to 720h, or off`},
		{"dead_member_reap_after", "10", `expected 1s to 720h, or off`},
		{"dead_member_reap_after", "never", `expected 1s to 720h, or off`},
		{"sync_rate", "1023", `expected auto, 1KiB to 64GiB, or a number of bytes`},
		{"sync_rate", "65GiB", `expected auto, 1KiB to 64GiB, or a number of bytes`},
		{"sync_rate", "9223372036854775807GiB", `expected auto, 1KiB to 64GiB, or a number of bytes`},
		{"sync_rate", "8MB", `expected auto, 1KiB to 64GiB, or a number of bytes`},
		{"postgres_mirror_memory", "512MB", `expected 16MiB to 1024GiB: the unit MB is ambiguous; write 512MiB`},
		{"repair_rate", "-1", `expected 1KiB to 64GiB, or a number of bytes`},
		{"repair_rate", "off", `expected 1KiB to 64GiB, or a number of bytes`},
		{"repair_rate", "MiB", `expected 1KiB to 64GiB, or a number of bytes`},
	} {
		t.Run(test.key+"="+test.value[:min(len(test.value), 10)], func(t *testing.T) {
			_, err := Load(fromHost(map[string]string{test.key: test.value}), nil, Standalone)
			require.ErrorContains(t, err, test.key+": invalid value ")
			require.ErrorContains(t, err, test.value[:min(len(test.value), 1)])
			require.ErrorContains(t, err, test.want)
		})
	}
	// The error does not reveal the key.
	_, err := Load(fromHost(map[string]string{"gossip_key": "c2VzYW1l"}), nil, Standalone)
	require.EqualError(t, err, "gossip_key: invalid value (8 characters, hidden); expected 16, 24 or 32 bytes in base64, or up to 4 such keys, separated by commas")
}

func TestRates(t *testing.T) {
	for value, want := range map[string]int{"auto": 0, "1024": 1024, "1KiB": 1024, "8388608": 8 << 20, "8MiB": 8 << 20, "1.5 Mi": 3 << 19, "64GiB": 64 << 30} {
		require.Equal(t, want, mustLoad(t, Standalone, map[string]string{"sync_rate": value}).node.SyncRate, value)
	}
	require.Equal(t, 90*time.Second, mustLoad(t, Standalone, map[string]string{"dead_member_reap_after": "90s"}).node.ReapAfter)
}

func TestUnknown(t *testing.T) {
	_, err := Load(fromHost(map[string]string{"data_directory": "x", "node": "y"}), nil, InPlugin)
	require.EqualError(t, err, "data_directory: unknown setting; did you mean \"data_dir\"?\nnode: unknown setting; did you mean \"name\"?")

	_, err = Load(fromFlags(nil), []string{"CHORD_SEED=x", "PATH=/bin"}, Standalone)
	require.EqualError(t, err, "the environment variable CHORD_SEED is not a setting; did you mean CHORD_SEEDS?")

	file := writeConfig(t, "expct = 3\n")
	_, err = Load(fromFlags(map[string]string{"config": file}), nil, Standalone)
	require.EqualError(t, err, file+`:1: expct: unknown setting; did you mean "expect"?`)

	// These variables have our prefix but are not settings.
	c, err := Load(fromFlags(nil), []string{
		"CHORD_PLUGIN=cookie", "CHORD_TEST_X=1", "CHORD_SERVICE_HOST=10.0.0.1", "CHORD_SERVICE_PORT=8500", "CHORD_SERVICE_PORT_HTTP=8500",
		"CHORD_LOCK_KEY=l", "CHORD_LOCK_SESSION=s", "CHORD_LOCK_TOKEN=7",
		"CHORD_PORT=tcp://10.0.0.1:8500", "CHORD_PORT_8500_TCP=x", "CHORD_PORT_8500_TCP_ADDR=x", "CHORD_AGENT_SERVICE_HOST=10.0.0.2",
	}, Standalone)
	require.NoError(t, err)
	require.Empty(t, c.from)
}

func TestFile(t *testing.T) {
	for _, test := range []struct{ name, text, want string }{
		{"syntax", "name =", "agent.hcl:1"},
		{"block", "agent {\n}\n", "agent.hcl:1"},
		{"twice", "name = \"a\"\nname = \"b\"\n", "agent.hcl:2"},
		{"expression", "name = hostname\n", "agent.hcl:1"},
		{"object", "name = { a = 1 }\n", "agent.hcl:1: name: "},
		{"fraction", "expect = 1.5\n", `agent.hcl:1: expect: invalid value "1.5"; expected 0 to 1024`},
		{"list", "name = [\"a\", \"b\\n\"]\n", "agent.hcl:1: name: expected a single value, got a list of 2"},
		{"file", "config = \"x\"\n", "a configuration file cannot include another"},
		{"long", strings.Repeat("#", conftext.MaxFile+1), "exceeds 1048576 bytes"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := Load(fromFlags(map[string]string{"config": writeConfig(t, test.text)}), nil, Standalone)
			require.ErrorContains(t, err, test.want)
		})
	}
}

func TestNearest(t *testing.T) {
	require.Equal(t, "seeds", Nearest("sedes", keys()))
	require.Equal(t, "mesh_addr", Nearest("meshaddr", keys()))
}
