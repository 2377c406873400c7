package agent

import (
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// Setting is one configuration option. It can be set by a flag, a file, the environment or a host. Only
// this package creates them; see Settings.
type Setting struct {
	// Key is the name in a file and in a host's map, such as data_dir. The corresponding flag is -data-dir,
	// and the variable is CHORD_DATA_DIR.
	Key string
	// def is the default value, or empty for unset. fallback, if set, describes the default in the help
	// instead.
	def, fallback string
	// doc is the description in the help.
	doc string
	kind
}

// kind defines the values that a setting accepts.
type kind struct {
	// allowed describes the valid values. It follows "expected" in errors and "Allowed:" in the help.
	allowed string
	// set parses a value into c. Its error may add detail to allowed.
	set func(c *Config, value string) error
	// Boolean means that the flag takes no value, and List that the flag can be repeated. secret hides the
	// value in errors. isPath means that the value names a file; see TrimPath.
	Boolean, List, secret, isPath bool
}

// Flag returns the name of the setting's flag.
func (s *Setting) Flag() string { return strings.ReplaceAll(s.Key, "_", "-") }

// Variable returns the name of the setting's environment variable.
func (s *Setting) Variable() string { return Variable(s.Key) }

// Variable returns the name of the environment variable for the setting key.
func Variable(key string) string { return "CHORD_" + strings.ToUpper(key) }

// Usage returns the setting's help text, with the value placeholder in backquotes.
func (s *Setting) Usage() string {
	kind := "`VALUE`"
	if s.Boolean {
		kind = ""
	}
	def := s.fallback
	if def == "" {
		def = s.def
	}
	text := fmt.Sprintf("%s: %s.\nAllowed: %s.", kind, s.doc, s.allowed)
	text = strings.TrimPrefix(text, ": ")
	if def != "" {
		text += " Default: " + def + "."
	}
	return text
}

// maxSeeds bounds the number of seeds. A few are enough.
const maxSeeds = 64

// maxHosts bounds the number of names in http_hosts.
const maxHosts = 64

// A SettingGroup holds the settings for one task.
type SettingGroup struct {
	Title    string
	Settings []*Setting
}

// Settings lists all settings, in the order of SettingGroups.
var Settings = allSettings()

func allSettings() (all []*Setting) {
	for _, group := range SettingGroups {
		all = append(all, group.Settings...)
	}
	return all
}

// SettingGroups defines the settings, in the order of the help and the reference manual.
var SettingGroups = []SettingGroup{
	{"Basic settings", []*Setting{
		{Key: "config", kind: path(func(c *Config) *string { return &c.file }),
			doc: "Configuration file in HCL or JSON, with settings such as data_dir = \"/var/lib/chord-plugin\". The flag also takes - for standard input"},
		{Key: "data_dir", kind: path(func(c *Config) *string { return &c.node.DataDir }), fallback: "none; see memory",
			doc: "Directory in which a member stores its data"},
		{Key: "gossip_addr", def: "127.0.0.1:7946", kind: nodeAddress(gossipPort, gossipPort, func(c *Config) *string { return &c.node.GossipAddr }),
			fallback: "with a secret or certificates, port 7946 at the host of mesh_addr, or on the route to the seeds; otherwise 127.0.0.1:7946",
			doc:      "Listen address for gossip (UDP and TCP)"},
		{Key: "mesh_addr", def: "127.0.0.1:7947", kind: nodeAddress(meshPort, meshPort, func(c *Config) *string { return &c.node.MeshAddr }),
			fallback: "with a secret or certificates, port 7947 at the host of a member's gossip_addr, if that is beyond loopback; otherwise 127.0.0.1:7947",
			doc:      "Listen address for mesh connections between nodes (TCP)"},
		{Key: "http_addr", def: httpapi.DefaultAddr, kind: orSocket(optionalAddress("8500", func(c *Config) *string { return &c.httpAddr })),
			doc: "Listen address of the HTTP API. If it is empty, only the socket in the data directory serves the API"},
		{Key: "seeds", kind: seedAddresses(list(maxSeeds, "host:port addresses", checkSeed, func(c *Config) *[]string { return &c.node.Seeds })),
			doc: "Gossip addresses of the nodes to contact, ideally of all members. One DNS name can stand for all. The port defaults to 7946"},
		{Key: "expect", kind: integer(0, ring.MaxMembers, func(c *Config) *int { return &c.node.Expect }), fallback: "1 without seeds; 0 with seeds, which never bootstraps a ring",
			doc: "Number of members that bootstrap the ring together, the same on each of them. Ignored once the ring exists"},
		{Key: "ring_name", kind: name(func(c *Config) *string { return &c.node.RingName }), fallback: "none",
			doc: "Name of the ring, the same on every node. A node joins only a ring of its own name, or an unnamed ring if it has none"},
		{Key: "name", kind: name(func(c *Config) *string { return &c.node.Name }), fallback: "the name in data_dir, or else the host name, with a random suffix for a client",
			doc: "Name of the node, unique among live nodes"},
		{Key: "zone", kind: zone(func(c *Config) *string { return &c.node.Zone }), fallback: "none",
			doc: "Availability zone, such as eu-west-1a. Nodes read from their own zone first. If all members have a zone, a ring in three or more survives the loss of one"},
	}},
	{"Vault and OpenBao", []*Setting{
		{Key: "postgres_socket", kind: postgresSocket(), fallback: "none",
			doc: "Unix socket for the storage of one Vault or OpenBao server, such as /run/chord-plugin/.s.PGSQL.5432. Whoever can connect can read and write the server's keys, regardless of ACLs"},
		{Key: "postgres_socket_group", kind: name(func(c *Config) *string { return &c.postgres.group }), fallback: "the node's own group",
			doc: "Name or ID of the group that may connect to postgres_socket. The node's user must be in that group"},
		{Key: "postgres_prefix", kind: postgresPrefix(), fallback: "none",
			doc: "Prefix of the server's keys, the same for all servers of a cluster. Use vault/ for data from Vault's storage \"consul\", and a prefix for each cluster if the ring holds anything else"},
		{Key: "postgres_session_ttl", def: "4s", kind: postgresSessionTTL(),
			doc: "How long the active server's lock outlives its machine or its agent. The default tolerates stalls of nearly 3 s. Outside Linux, the default is 10s"},
		{Key: "postgres_mirror_memory", def: "256MiB", kind: size(16<<20, 1<<40, "16MiB to 1024GiB", func(c *Config) *int { return &c.postgres.mirrorMemory }),
			doc: "Memory for the mirror of the server's keys, which answers its reads while it is active. The rest goes to scratch files"},
		{Key: "postgres_mirror_dir", kind: path(func(c *Config) *string { return &c.postgres.mirrorDir }), fallback: "data_dir, or else the system's temporary directory",
			doc: "Directory for those scratch files, which have no names and end with the process"},
	}},
	{"Encryption", []*Setting{
		{Key: "secret", kind: secrets(), fallback: "none",
			doc: "Secret that encrypts and authenticates all traffic between nodes, in place of gossip_key and the tls settings. It is the same on every node, and whoever has it can read and write all data. " +
				"For rotation, list several: the node presents the first, and accepts all. In that list, the word certificates stands for gossip_key and the tls settings. Avoid the flag, which is visible in the process list"},
		{Key: "gossip_key", kind: gossipKeys(), fallback: "none (without secret, gossip is not encrypted)",
			doc: "Gossip encryption key from chord-plugin keygen, the same on every node. For rotation, list several: the first encrypts, and all decrypt. Avoid the flag, which is visible in the process list"},
		{Key: "tls_ca", kind: path(func(c *Config) *string { return &c.tlsCA }), fallback: "none (without secret, the mesh is not encrypted)",
			doc: "PEM file of the CA that signed the nodes' mesh certificates. Create one with chord-plugin tls ca. Changes to this file, tls_cert and tls_key are loaded within a minute"},
		{Key: "tls_cert", kind: path(func(c *Config) *string { return &c.tlsCert }),
			doc: "PEM file of the node's certificate, issued for serverAuth and clientAuth"},
		{Key: "tls_key", kind: path(func(c *Config) *string { return &c.tlsKey }),
			doc: "PEM file of the private key for tls_cert"},
		{Key: "tls_peers", kind: choice(func(c *Config) *string { return &c.tlsPeers }, peersNamed, peersAny), fallback: "named if the node's own certificate names its role, otherwise any",
			doc: "Which certificates signed by tls_ca the mesh accepts: only those that name their holder as a member or client (as chord-plugin tls cert does), or any"},
		{Key: "http_tls_cert", kind: path(func(c *Config) *string { return &c.httpTLSCert }), fallback: "none (plain HTTP)",
			doc: "PEM file of the HTTP API's TLS certificate, which can be the same as tls_cert. A renewed certificate is loaded within a minute"},
		{Key: "http_tls_key", kind: path(func(c *Config) *string { return &c.httpTLSKey }),
			doc: "PEM file of the private key for http_tls_cert"},
		{Key: "http_tls_ca", kind: path(func(c *Config) *string { return &c.httpTLSCA }), fallback: "none (no client certificate is required)",
			doc: "PEM file of a CA. If set, callers of the HTTP API must present a certificate signed by it"},
		{Key: "insecure", def: "false", kind: boolean(func(c *Config) *bool { return &c.insecure }),
			doc: "Allow unprotected listeners beyond loopback, where anyone on the network can read and write all data"},
	}},
	{"Access control", []*Setting{
		{Key: "initial_management_token", kind: initialToken(), fallback: "none",
			doc: "Secret of the first ACL token, the same on every node with http_addr. Unless ACLs are already enabled, the node enables them with it before serving requests. Avoid the flag, which is visible in the process list"},
		{Key: "recovery_token", kind: recoveryToken(),
			doc: "ACL token with every permission on this agent, even if the quorum or the ring's own ACL tokens are lost. Avoid the flag, which is visible in the process list"},
		{Key: "default_token", kind: defaultToken(), fallback: "none (the anonymous token applies)",
			doc: "Secret of the ACL token for requests without one, and thus for anyone who can reach this agent's HTTP API. Avoid the flag, which is visible in the process list"},
		{Key: "http_socket_group", kind: name(func(c *Config) *string { return &c.httpSocketGroup }), fallback: "the node's own group",
			doc: "Name or ID of the group that may connect to the unix socket in http_addr. The node's user must be in that group"},
		{Key: "http_hosts", kind: list(maxHosts, "host names without ports", checkHost, func(c *Config) *[]string { return &c.httpHosts }), fallback: "none if http_addr is loopback, otherwise any name",
			doc: "Host names that the HTTP API accepts besides localhost, IP addresses and the host of http_addr. It rejects others to prevent DNS rebinding"},
	}},
	{"Backups", []*Setting{
		{Key: "snapshot_dir", kind: snapshotTarget(), fallback: "none (no scheduled snapshots)",
			doc: "Directory or bucket for scheduled snapshots, not on the disk of data_dir. Of the nodes that set it, one saves each snapshot, and another takes over if it fails"},
		{Key: "snapshot_interval", def: "1h", kind: upToADay(func(c *Config) *time.Duration { return &c.snapshotInterval }),
			doc: "Time between scheduled snapshots, the same on every node with snapshot_dir"},
		{Key: "snapshot_increment", kind: upToADay(func(c *Config) *time.Duration { return &c.snapshotIncrement }), fallback: "none (no increments)",
			doc: "Time between increments, such as 5s, the same on every node with snapshot_dir. They save the changes between snapshots, so that you can restore any moment"},
		{Key: "snapshot_keep", def: "24", kind: integer(1, maxSnapshotKeep, func(c *Config) *int { return &c.snapshotKeep }),
			doc: "Number of the latest scheduled snapshots that stay in snapshot_dir, with their increments. The highest value of any node applies"},
		{Key: "snapshot_keep_days", kind: integer(0, maxSnapshotKeepDays, func(c *Config) *int { return &c.snapshotKeepDays }),
			fallback: "31 in a bucket, otherwise 0",
			doc:      "Number of days for which the first snapshot of each day stays beyond snapshot_keep, without its increments. The highest value of any node applies"},
		{Key: "snapshot_recipients", kind: snapshotRecipients(), fallback: "none (not encrypted)",
			doc: "Public keys to which scheduled snapshots are encrypted, together with those of the other nodes. The private key of any of them decrypts"},
	}},
	{"Monitoring and logs", []*Setting{
		{Key: "metrics_addr", kind: lateAddress("9500", func(c *Config) *string { return &c.metricsAddr }), fallback: "none",
			doc: "Listen address that serves only /metrics and /health, without a token. It uses TLS if http_tls_cert is set"},
		{Key: "log_level", def: "info", kind: choice(func(c *Config) *string { return &c.logLevel }, "trace", "debug", "info", "warn", "error", "off"),
			doc: "Log level"},
		{Key: "log_json", def: "false", kind: boolean(func(c *Config) *bool { return &c.json }),
			doc: "Write the log as JSON. A plugin always sends JSON to its host"},
		{Key: "audit_log", kind: path(func(c *Config) *string { return &c.auditLog }), fallback: "none",
			doc: "File that records who changed what through the HTTP API, as one line of JSON per change, without values. To rotate the file, rename it"},
		{Key: "ui", def: "true", kind: boolean(func(c *Config) *bool { return &c.ui }),
			doc: "Serve the web UI at /ui/. Its users have the same permissions as over the HTTP API"},
	}},
	{"Storage and replication", []*Setting{
		{Key: "role", def: string(chord.RoleMember), kind: choice(func(c *Config) *chord.Role { return &c.node.Role }, chord.RoleMember, chord.RoleClient),
			doc: "Role of the node: a member stores keys, and a client only accesses them"},
		{Key: "memory", def: "false", kind: boolean(func(c *Config) *bool { return &c.node.Memory }), fallback: "true without any settings, and for an agent without data_dir, seeds, expect and postgres_socket",
			doc: "Keep the member's data in memory, where it is lost when the member stops"},
		{Key: "replicas", kind: integer(1, ring.MaxReplicas, func(c *Config) *int { return &c.node.Replicas }), fallback: "the ring's value; 5 for a new ring",
			doc: "Number of copies of each key, the same on every bootstrapping member"},
		{Key: "tokens", kind: integer(1, ring.MaxTokens, func(c *Config) *int { return &c.node.Tokens }), fallback: "the ring's value; 64 for a new ring",
			doc: "Number of virtual nodes per member"},
		{Key: "max_value_size", def: "8388608", kind: valueSize(func(c *Config) *int { return &c.node.MaxValueSize }),
			doc: "Maximum size of a value in bytes, the same on every node"},
		{Key: "sync_rate", def: "auto", kind: rateOrAuto(func(c *Config) *int { return &c.node.SyncRate }),
			doc: "Bytes per second that a member copies during rebalancing. With auto, it copies at full speed in an idle ring or if leave_on_stop is auto, and otherwise a seventh of the time, to keep latency low. " +
				"Once it has scanned about as many keys as there were at the start, it stops pausing, to catch up with writers"},
		{Key: "repair_rate", def: "4MiB", kind: rate(func(c *Config) *int { return &c.node.RepairRate }),
			doc: "Maximum rate of the continuous anti-entropy repair, in bytes per second"},
	}},
	{"Membership, upgrades and recovery", []*Setting{
		{Key: "dead_member_reap_after", kind: reapAfter(), fallback: "10m, or 30s if leave_on_stop is auto",
			doc: "How long a member can be down before the ring removes it and copies its keys to other members. It stays if fewer than three would remain"},
		{Key: "intended_members", kind: integer(1, 2, func(c *Config) *int { return &c.node.IntendedMembers }), fallback: "none",
			doc: "Accept that the ring has shrunk to this size and tolerates no failure. Otherwise status, health and the metrics report that as a problem"},
		{Key: "leave_on_stop", kind: leaveOnStop(), fallback: "auto with plugin.Open; otherwise false, but a member in memory leaves if it can within " + memoryLeaveTimeout.String(),
			doc: "Leave the ring before stopping, waiting up to " + printable.Duration(leaveTimeout) + ". Otherwise the member keeps its place. With auto, it leaves if as many members remain as expect says, or else three, and the ring replaces lost members sooner"},
		{Key: "rejoin", kind: name(func(c *Config) *string { return &c.rejoin }), fallback: "none",
			doc: "A label, such as the date, that lets an agent join again after chord-plugin leave. It must differ from the label with which the agent left"},
		{Key: "statefulset", kind: name(func(c *Config) *string { return &c.statefulSet }), fallback: "none",
			doc: "Name of the agent's Kubernetes StatefulSet and of its headless Service. The member leaves the ring when its pod is scaled away. Unless seeds is set, the replicas also determine seeds and expect"},
		{Key: "max_ring_level", kind: integer(1, ring.Level, func(c *Config) *int { return &c.node.MaxRingLevel }), fallback: "none",
			doc: "Highest level to which this member lets the ring and its disk format rise. Set it to the current level during an upgrade, to be able to roll back afterward. It cannot hold a ring below level 5"},
		{Key: "restored_disks", kind: name(func(c *Config) *string { return &c.node.RestoredDisks }), fallback: "none",
			doc: "One-time label, such as the date, that makes members accept each other's old data directories. Set it on every member after restoring all disks"},
	}},
	{"Network", []*Setting{
		{Key: "gossip_advertise", kind: nodeAddress(gossipPort, anyPort, func(c *Config) *string { return &c.node.GossipAdvertise }), fallback: "gossip_addr; if that is all interfaces, the address on the route to the seeds",
			doc: "Gossip address to advertise to other nodes, if it differs from the listen address"},
		{Key: "mesh_advertise", kind: nodeAddress(meshPort, anyPort, func(c *Config) *string { return &c.node.MeshAdvertise }), fallback: "mesh_addr; if that is not set or all interfaces, the host that gossip advertises",
			doc: "Mesh address to advertise to other nodes, if it differs from the listen address"},
		{Key: "profile", kind: choice(func(c *Config) *string { return &c.node.GossipProfile }, "local", "lan", "wan"), fallback: "local if gossip_addr is loopback, otherwise lan",
			doc: "Network profile, which determines how quickly failures are detected and how much packet loss is tolerated. Every profile adapts to the distance between members"},
		{Key: "max_clock_drift", def: "10m", kind: upToADay(func(c *Config) *time.Duration { return &c.node.MaxClockDrift }),
			doc: "Maximum time by which another node's clock may be ahead"},
		{Key: "max_outgoing", def: "64", kind: integer(1, 4096, func(c *Config) *int { return &c.node.MaxOutgoing }),
			doc: "Maximum number of nodes that this node connects to. It reaches the rest through them"},
	}},
	{"Consul's API", []*Setting{
		{Key: "datacenter", def: "dc1", kind: datacenter(),
			doc: "The ring's name for Consul's clients and ACL policies, the same on every node that serves HTTP. A node that sets it does not join a ring that sets another"},
		{Key: "http_max_value_size", def: "524288", kind: valueSize(func(c *Config) *int { return &c.httpMaxValueSize }),
			doc: "Maximum size of a value over the HTTP API in bytes, as in Consul. Capped at max_value_size"},
		{Key: "session_ttl_min", def: "10s", kind: upToADay(func(c *Config) *time.Duration { return &c.sessionTTLMin }),
			doc: "Minimum session TTL that this agent accepts from Consul clients. As in Consul, a session lives for twice its TTL. Below the default, a short pause can cost a client its locks"},
	}},
}

// A Place is the kind of process in which a node runs. It determines which settings are allowed, and some
// defaults.
type Place uint8

// The possible places.
const (
	// Standalone is an agent in its own process.
	Standalone Place = iota
	// InPlugin is a plugin process that a host has started.
	InPlugin
	// Embedded is the host's own process.
	Embedded
)

// hostDefaults are the defaults that differ for a plugin or an embedded node.
var hostDefaults = map[string]string{"gossip_addr": "127.0.0.1:0", "mesh_addr": "127.0.0.1:0", "http_addr": ""}

// defaultAt returns the setting's default in a place, or "".
func (s *Setting) defaultAt(place Place) string {
	if def, ok := hostDefaults[s.Key]; ok && place != Standalone {
		return def
	}
	return s.def
}

// Config is a validated set of settings.
type Config struct {
	// OpenBucket lets snapshot_dir be a URL. It is nil in embedded mode.
	OpenBucket backup.BucketOpener
	// LogWriter is the output of the logger, whose failures status reports. It is nil in embedded mode.
	LogWriter *LogWriter

	node               chord.Config
	names              *hostNames
	file               string
	emptyFile          bool // file has no settings
	httpAddr           string
	httpHosts          []string
	httpMaxValueSize   int
	sessionTTLMin      time.Duration
	metricsAddr        string
	snapshotDir        string
	snapshotInterval   time.Duration
	snapshotIncrement  time.Duration
	snapshotRecipients backup.Recipients
	snapshotKeep       int
	snapshotKeepDays   int
	logLevel           string
	json               bool
	secret             secretList
	tlsCA              string
	tlsCert            string
	tlsKey             string
	tlsPeers           string
	certificate        *certificate // nil without TLS
	httpTLSCA          string
	httpTLSCert        string
	httpTLSKey         string
	httpCertificate    *certificate // nil without TLS
	ui                 bool
	insecure           bool
	leaveOnStop        leaveMode
	httpSocket         string // the path in http_addr, if that names a unix socket; httpAddr is then empty
	httpSocketGroup    string
	postgres           postgresSettings
	defaultToken       string
	datacenter         string
	recoveryToken      string
	auditLog           string

	initialToken   string
	rejoin         string
	statefulSet    string
	kubernetesAddr string // of the API server, if the node runs in a pod

	place Place
	// unattended is set in the plugin of a Go program that is not an adapter.
	unattended bool
	// from and values hold the origin and the text of each setting that was given explicitly.
	from, values map[string]string
	overrides    []override
	// stranded is the warning of checkStranded, or nil.
	stranded error
	// invalid holds the keys of the settings whose values were rejected.
	invalid []string
	// validating is set by Validate, which must not write anything.
	validating bool
	// pluginDir, if not empty, holds the API's socket of a plugin's member in memory.
	pluginDir string
}

// Name returns the node's name.
func (c *Config) Name() string { return c.node.Name }

// Level returns the log level.
func (c *Config) Level() hclog.Level { return hclog.LevelFromString(c.logLevel) }

// JSON reports whether the log is written as JSON.
func (c *Config) JSON() bool { return c.json }

// given reports whether a setting was set explicitly.
func (c *Config) given(key string) bool { return c.from[key] != "" }
