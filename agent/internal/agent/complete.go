package agent

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// A check examines some settings.
type check struct {
	run func() error
	// reads holds the keys of those settings, or prefixes of the keys.
	reads []string
}

// runChecks returns the errors of the checks. It skips those that read an invalid value, because their errors would
// only be its consequences.
func (c *Config) runChecks(checks []check) (errs []error) {
	for _, one := range checks {
		if slices.ContainsFunc(one.reads, c.hasInvalid) {
			continue
		}
		err := one.run()
		if err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

func (c *Config) hasInvalid(prefix string) bool {
	return slices.ContainsFunc(c.invalid, func(key string) bool { return strings.HasPrefix(key, prefix) })
}

// complete derives the settings that were not given, and returns an error for each inconsistent combination.
func (c *Config) complete() []error {
	c.derive()
	c.names = c.newHostNames()
	c.names.recall()
	return c.runChecks([]check{
		{c.setDefaultName, []string{"name"}},
		{c.checkStorage, []string{"role", "data_dir", "memory", "seeds", "expect"}},
		{c.checkHTTP, []string{"http_addr"}},
		{c.checkPlace, []string{"data_dir"}},
		{c.checkClient, []string{"role"}},
		{c.checkDataDir, []string{"data_dir"}},
		{c.checkSnapshots, []string{"snapshot_dir"}},
		{c.checkStatefulSet, []string{"data_dir", "name"}},
		{c.checkPostgres, []string{"postgres_socket"}},
		{c.deriveAddresses, []string{"role", "seeds", "expect", "secret", "insecure", "gossip_", "mesh_"}},
		{c.checkPorts, []string{"gossip_addr", "mesh_addr", "http_addr", "metrics_addr"}},
		{c.loadTLS, []string{"role", "tls_"}},
		{c.loadSecret, []string{"secret", "gossip_key", "tls_"}},
		{c.loadHTTPS, []string{"http_addr", "metrics_addr", "http_tls_"}},
		{c.checkSafety, []string{"gossip_addr", "mesh_addr", "http_addr", "secret", "gossip_key", "tls_", "http_tls_", "insecure"}},
	})
}

// derive sets the defaults that depend on other settings.
func (c *Config) derive() {
	if c.place != Standalone && !c.given("role") && len(c.node.Seeds) > 0 && !c.given("data_dir") && !c.given("memory") {
		c.node.Role = chord.RoleClient
	}
	client := c.node.Role == chord.RoleClient
	if !client && !c.given("expect") && len(c.node.Seeds) == 0 {
		c.node.Expect = 1
	}
	if c.given("datacenter") { // the default must match any ring
		c.node.Datacenter = c.datacenter
	}
	if c.devMode() {
		c.node.Memory = true
	}
	if c.auditLog == "-" && c.place == Standalone {
		c.auditLog = auditStdout
	}
	c.deriveFloor()
	c.deriveKeepDays()
}

// checkStorage rejects settings that leave open where the node keeps its data, or how it finds a ring.
func (c *Config) checkStorage() error {
	client := c.node.Role == chord.RoleClient
	switch {
	case c.devMode() && c.emptyFile:
		return fmt.Errorf("%s: %s has no settings; set data_dir in it, or memory = true for a ring that loses its data when the agent stops", c.label("config"), c.file)
	case c.devMode() && c.servesHost() && len(c.from) > 0:
		return errors.New("data_dir: not set, so the host's data would be lost when the node stops; specify a directory, or set memory = true if that is intended")
	case client && len(c.node.Seeds) == 0:
		return errors.New("seeds: not set; a client needs the gossip address of a member")
	case !client && c.node.DataDir == "" && !c.node.Memory:
		return errors.New("data_dir: not set; specify a directory, or set memory = true to keep the data in memory")
	case c.node.DataDir != "" && c.node.Memory:
		return fmt.Errorf("%s: %q conflicts with %s, which is true; remove one of them", c.label("data_dir"), c.node.DataDir, c.source("memory"))
	case !client && c.node.Memory && c.node.Expect == 0 && len(c.node.Seeds) == 0:
		return fmt.Errorf("%s: is 0 and there are no seeds; set expect to bootstrap a ring, or seeds to join one", c.label("expect"))
	}
	return nil
}

// checkHTTP rejects settings that need another http_addr.
func (c *Config) checkHTTP() error {
	switch {
	case c.httpSocketGroup != "" && c.httpSocket == "":
		return fmt.Errorf("%s: requires a unix socket; set http_addr to unix:///PATH, or remove it", c.label("http_socket_group"))
	case c.initialToken != "" && c.httpAddr == "" && c.httpSocket == "":
		return fmt.Errorf("%s: the HTTP API is disabled; set http_addr, or remove it", c.label("initial_management_token"))
	}
	return nil
}

// checkPlace rejects settings that do not apply to the kind of process in which the node runs.
func (c *Config) checkPlace() error {
	switch {
	case c.place != Standalone && c.auditLog == "-":
		return fmt.Errorf("%s: standard output belongs to the host; specify a file", c.label("audit_log"))
	case c.rejoin != "" && c.departure() == nil:
		return fmt.Errorf("%s: only for an agent with data_dir, since other nodes always join again; remove it", c.label("rejoin"))
	case c.place != Standalone && c.given("log_json"):
		return fmt.Errorf("%s: not supported in a plugin, whose log is formatted by the host; remove it", c.from["log_json"])
	case c.place == Embedded && c.given("log_level"):
		return fmt.Errorf("%s: not supported in an embedded node, which uses the host's log level; remove it", c.from["log_level"])
	}
	return nil
}

// checkClient rejects the settings of a member at a client.
func (c *Config) checkClient() error {
	client := c.node.Role == chord.RoleClient
	for _, key := range []string{"data_dir", "memory", "expect", "intended_members", "replicas", "tokens", "leave_on_stop", "dead_member_reap_after", "sync_rate", "repair_rate"} {
		if client && c.given(key) && !c.given("role") {
			return fmt.Errorf("%s: not supported for a client, and a node with seeds but neither data_dir nor memory is a client; to run a member, set data_dir, or memory = true to keep the data in memory", c.from[key])
		}
		if client && c.given(key) {
			return fmt.Errorf("%s: not supported for a client, which stores no keys and does not bootstrap a ring; remove %s, or set role = \"member\"", c.from[key], key)
		}
	}
	return nil
}

// checkDataDir detects data in a directory whose name ends with a carriage return. An env file with Windows
// line endings produced such names in versions that did not trim them.
func (c *Config) checkDataDir() error {
	if old := c.node.DataDir + "\r"; c.node.DataDir != "" && !exists(c.node.DataDir) && exists(old) {
		return fmt.Errorf("%s: %s does not exist, but %q does, with a carriage return at the end of its name; rename that directory to use its data", c.label("data_dir"), c.node.DataDir, old)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// devMode reports whether no setting specifies storage or peers. The node then runs an in-memory ring of
// one member, for trying things out.
func (c *Config) devMode() bool {
	return c.node.Role == chord.RoleMember && !c.given("data_dir") && !c.given("memory") && !c.given("seeds") && !c.given("expect")
}

// servesHost reports whether a program keeps its data in this node, as a plugin's host or a server on the socket does.
func (c *Config) servesHost() bool { return c.place != Standalone || c.given("postgres_socket") }

// memoryWarning returns a warning if a configuration file selects in-memory storage only by omission, as a
// truncated file would. Otherwise it returns "".
func (c *Config) memoryWarning() string {
	if !c.devMode() || c.file == "" {
		return ""
	}
	return fmt.Sprintf("%s sets neither data_dir nor seeds, so this is a ring of one that loses its data when it stops; set data_dir, or memory = true if that is intended", c.file)
}

// clientSuffix is the number of random bytes appended to a client's default name, because one machine may
// run many clients.
const clientSuffix = 4

func (c *Config) setDefaultName() error {
	if c.node.Name != "" {
		return nil
	}
	host, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("name: not set, and the host name is unavailable: %w", err)
	}
	suffix := ""
	if c.node.Role == chord.RoleClient {
		b := make([]byte, clientSuffix)
		rand.Read(b) // never fails; see crypto/rand
		suffix = "-" + hex.EncodeToString(b)
	}
	c.node.Name = host[:min(len(host), gossip.MaxName-len(suffix))] + suffix
	c.node.PreferStoredName = true // A recreated container has a new host name.
	return nil
}

// listeners returns the listen addresses by setting.
func (c *Config) listeners() map[string]string {
	return map[string]string{"gossip_addr": c.node.GossipAddr, "mesh_addr": c.node.MeshAddr, "http_addr": c.httpAddr, "metrics_addr": c.metricsAddr}
}

func (c *Config) checkPorts() error {
	for _, pair := range [][2]string{{"gossip_addr", "mesh_addr"}, {"gossip_addr", "http_addr"}, {"mesh_addr", "http_addr"}, {"gossip_addr", "metrics_addr"}, {"mesh_addr", "metrics_addr"}, {"http_addr", "metrics_addr"}} {
		a, b := c.listeners()[pair[0]], c.listeners()[pair[1]]
		if a != "" && a == b && !strings.HasSuffix(a, ":0") {
			return fmt.Errorf("%s: %q is also used by %s; each needs its own port", c.label(pair[1]), a, c.source(pair[0]))
		}
	}
	return nil
}

// checkSafety rejects unprotected listeners on addresses other than loopback, unless insecure is set.
func (c *Config) checkSafety() error {
	if open := c.Unprotected(); len(open) > 0 && !c.insecure {
		return fmt.Errorf("%s; or set insecure = true if the network is fully trusted", strings.Join(open, "; "))
	}
	return nil
}

// Unprotected returns a message, with a remedy, for each protection that is missing on an address other
// than loopback.
func (c *Config) Unprotected() []string {
	var open []string
	exposed := !c.given("secret") && (!c.isLoopback(c.node.GossipAddr) || !c.isLoopback(c.node.MeshAddr))
	listens := fmt.Sprintf("the node listens beyond loopback (%s is %s, %s is %s)", c.source("gossip_addr"), c.node.GossipAddr, c.source("mesh_addr"), c.node.MeshAddr)
	hasKey, hasTLS := len(c.node.GossipKeys) > 0, c.tlsCA+c.tlsCert+c.tlsKey != ""
	switch {
	case exposed && !hasKey && !hasTLS:
		open = append(open, fmt.Sprintf("secret: not set, but %s, so anyone on the network could read and write every key; set the same secret on every node (generate one with chord-plugin keygen), or gossip_key, tls_ca, tls_cert and tls_key", listens))
	case exposed && !hasKey:
		open = append(open, fmt.Sprintf("gossip_key: not set, but %s, so anyone on the network could join the ring; set the same gossip_key on every node (generate one with chord-plugin keygen)", listens))
	case exposed && !hasTLS:
		open = append(open, fmt.Sprintf("tls_ca: not set, but %s, so anyone on the network could read and write every key; set tls_ca, tls_cert and tls_key, or secret in place of gossip_key", listens))
	}
	if c.httpAddr != "" && !c.isLoopback(c.httpAddr) && c.httpTLSCert == "" {
		open = append(open, fmt.Sprintf("%s: %s is not a loopback address and http_tls_cert is not set, so keys and tokens could be intercepted; set http_tls_cert and http_tls_key (see chord-plugin tls), or listen on loopback", c.label("http_addr"), c.httpAddr))
	}
	return open
}

// hosts returns the host names that the HTTP API accepts, or nil to accept any.
func (c *Config) hosts() []string {
	if len(c.httpHosts) == 0 && !c.isLoopback(c.httpAddr) {
		return nil
	}
	host, _, _ := net.SplitHostPort(c.httpAddr) // validated when it was set
	all := append([]string{host}, c.httpHosts...)
	if c.httpCertificate != nil { // the certificate proves that these names are ours
		all = append(all, c.httpCertificate.current.Load().pair.Leaf.DNSNames...)
	}
	return all
}

// resolveTimeout bounds a DNS lookup.
const resolveTimeout = 5 * time.Second

// isLoopback reports whether addr is reachable only from this machine. A name that cannot be resolved does
// not count as loopback.
func (c *Config) isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(c.names.listenAddr(addr))
	if err != nil {
		return false
	}
	if ip := net.ParseIP(host); ip != nil {
		return ip.IsLoopback()
	}
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
	if err != nil {
		return false
	}
	for _, ip := range ips {
		if !ip.IsLoopback() {
			return false
		}
	}
	return len(ips) > 0
}
