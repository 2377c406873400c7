package ringdir

import (
	"cmp"
	"fmt"
	"net"
	"path"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
)

// agentConfig returns the configuration file of a machine's agent.
func (r *Ring) agentConfig(s *secrets, m Machine) []byte {
	var c configWriter
	c.comment(`chord-plugin setup has written this file. You may edit it, but setup then needs -keep-edits.`)
	c.comment(`"chord-plugin agent -h" describes every setting, and "chord-plugin validate" checks them.`)
	c.section("")
	c.text("ring_name", r.Name)
	c.text("name", m.Name)
	c.text("zone", m.Zone)
	c.text("data_dir", bundle.DataDir)

	c.section("")
	local := m
	if r.NAT {
		local.Address = anyAddress(m.Address)
		c.text("gossip_advertise", m.at(gossipPort))
	}
	c.text("gossip_addr", local.at(gossipPort))
	c.text("mesh_addr", local.at(meshPort))
	if r.NAT || net.ParseIP(m.Address) == nil { // The others would dial the local IP address, which the certificate lacks.
		c.text("mesh_advertise", m.at(meshPort))
	}
	c.text("http_addr", local.at(httpPort))
	c.text("metrics_addr", local.at(metricsPort))

	c.section("Only all machines together bootstrap a ring, so new ones cannot start a second.")
	c.set("seeds", r.addresses(gossipPort))
	c.set("expect", strconv.Itoa(len(r.Machines)))

	c.section("")
	c.text("tls_ca", path.Join(bundle.ConfigDir, bundle.CA))
	c.text("tls_cert", path.Join(bundle.ConfigDir, bundle.Cert))
	c.text("tls_key", path.Join(bundle.ConfigDir, bundle.Key))
	c.text("http_tls_cert", path.Join(bundle.ConfigDir, bundle.Cert))
	c.text("http_tls_key", path.Join(bundle.ConfigDir, bundle.Key))
	c.text("gossip_key", s.gossipKey)
	c.text("initial_management_token", s.token)

	if r.Retention == nil {
		c.section("One machine saves a snapshot every hour, and keeps the last 24.")
	} else {
		c.section("One machine saves a snapshot every hour. It keeps the latest ones, and the first of each day.")
		c.set("snapshot_keep", strconv.Itoa(r.Retention.Keep))
		c.set("snapshot_keep_days", strconv.Itoa(r.Retention.KeepDays))
	}
	c.text("snapshot_dir", cmp.Or(r.Bucket, bundle.BackupDir))
	c.text("snapshot_recipients", r.Recipient)
	if r.Bucket != "" {
		c.section("The changes between snapshots are saved too, so that you can restore any moment.")
		c.text("snapshot_increment", "5s")
	}

	if host, ok := bundle.Hosts[r.Host]; ok {
		c.section("The storage of " + host.Product + ".")
		c.text("postgres_socket", path.Join(bundle.SocketDir, ".s.PGSQL.5432"))
		c.text("postgres_socket_group", host.Group)
		c.section("The HTTP API takes values as large as those of the socket.")
		c.set("http_max_value_size", "8388608")
	}
	return []byte(c.String())
}

// anyAddress returns the address that stands for all interfaces, in the family of another.
func anyAddress(like string) string {
	if strings.Contains(like, ":") {
		return net.IPv6unspecified.String()
	}
	return net.IPv4zero.String()
}

// addresses returns a port's address on each machine, as a list in the syntax of both HCL and YAML.
func (r *Ring) addresses(port string) string {
	quoted := make([]string, len(r.Machines))
	for i, m := range r.Machines {
		quoted[i] = strconv.Quote(m.at(port))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// A configWriter writes HCL.
type configWriter struct{ strings.Builder }

func (c *configWriter) comment(text string) { c.WriteString("# " + text + "\n") }

// section begins a paragraph, with an optional comment.
func (c *configWriter) section(comment string) {
	c.WriteString("\n")
	if comment != "" {
		c.comment(comment)
	}
}

func (c *configWriter) set(key, expression string) { fmt.Fprintf(c, "%-24s = %s\n", key, expression) }

// escapeTemplates keeps HCL from evaluating parts of a string.
var (
	escapeTemplates   = strings.NewReplacer("${", "$${", "%{", "%%{")
	unescapeTemplates = strings.NewReplacer("$${", "${", "%%{", "%{")
)

// text sets a string, unless it is empty.
func (c *configWriter) text(key, value string) {
	if value != "" {
		c.set(key, strconv.Quote(escapeTemplates.Replace(value)))
	}
}
