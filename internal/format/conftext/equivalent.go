package conftext

import "strings"

// equivalents maps settings of Consul, and of Vault's storage stanzas, to the advice for this program.
var equivalents = map[string]string{
	"acl":                "enable ACLs with chord-plugin token bootstrap",
	"address":            "use seeds to join a ring, or http_addr for the listen address of the HTTP API",
	"addresses":          "use gossip_addr, mesh_addr and http_addr",
	"advertise":          "use gossip_advertise and mesh_advertise",
	"advertise_addr":     "use gossip_advertise and mesh_advertise",
	"bind":               "use gossip_addr and mesh_addr",
	"bind_addr":          "use gossip_addr and mesh_addr",
	"bootstrap":          "use expect",
	"bootstrap_expect":   "use expect",
	"ca_file":            "use tls_ca",
	"cert_file":          "use tls_cert",
	"client":             "use http_addr for the listen address of the HTTP API, or role for a client",
	"client_addr":        "use http_addr",
	"config_dir":         "use config, which takes one file",
	"config_file":        "use config",
	"dev":                "an agent without any settings runs an in-memory ring of one member",
	"encrypt":            "use secret, or gossip_key beside certificates",
	"join":               "use seeds",
	"key_file":           "use tls_key",
	"leave_on_terminate": "use leave_on_stop",
	"node_id":            "use name",
	"node_name":          "use name",
	"path":               "use data_dir",
	"ports":              "the ports are part of gossip_addr, mesh_addr and http_addr",
	"retry_join":         "use seeds",
	"server":             "use role; a node is a member by default",
	"start_join":         "use seeds",
	"tls":                "use tls_ca, tls_cert and tls_key",
	"tls_ca_file":        "use tls_ca",
	"tls_cert_file":      "use tls_cert",
	"tls_key_file":       "use tls_key",
	"ui_config":          "use ui",
}

// Equivalent returns advice for a setting or flag that Consul or Vault has under this name, or "".
func Equivalent(name string) string { return equivalents[strings.ReplaceAll(name, "-", "_")] }
