package bundle

import "fmt"

// A Host describes the official package of a server that stores its data in the ring.
type Host struct {
	Product string
	// Group is the group of the server's user, Unit its systemd unit, and Config its configuration file.
	Group, Unit, Config string
	// Program is the server's binary. It is empty unless the stanza depends on the version.
	Program string
}

// Hosts has the servers by the name that follows init -for.
var Hosts = map[string]Host{
	"vault":   {Product: "Vault", Group: "vault", Unit: "vault.service", Config: "/etc/vault.d/vault.hcl"},
	"openbao": {Product: "OpenBao", Program: "bao", Group: "openbao", Unit: "openbao.service", Config: "/etc/openbao/openbao.hcl"},
}

const (
	vaultStanza = `storage "cockroachdb" {
  connection_url = "host=` + SocketDir + `"
  ha_enabled     = "true"
}
`
	openBaoStanza = `storage "postgresql" {
  connection_url       = "host=` + SocketDir + `"
  ha_enabled           = "true"
  max_idle_connections = 128
}
` + noStandbyReads
	// OpenBao before 2.3 has pgx 4, which would use idle connections that have died with a restarted agent.
	oldOpenBaoStanza = `storage "postgresql" {
  connection_url = "host=` + SocketDir + `"
  ha_enabled     = "true"
}
` + noStandbyReads
	noStandbyReads = "\ndisable_standby_reads = true\n"
)

// Stanza returns what replaces the storage stanza in Config. version is the output of the Program's command version,
// or empty if that is unknown.
func (h Host) Stanza(version string) string {
	if h.Product == "Vault" {
		return vaultStanza
	}
	var major, minor int
	_, _ = fmt.Sscanf(version, "OpenBao v%d.%d", &major, &minor) // An unknown version gets the stanza that suits all.
	if major > 2 || major == 2 && minor >= 3 {
		return openBaoStanza
	}
	return oldOpenBaoStanza
}
