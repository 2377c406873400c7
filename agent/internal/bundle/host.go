package bundle

import (
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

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
`
	// OpenBao before 2.3 has pgx 4, which would use idle connections that have died with a restarted agent.
	oldOpenBaoStanza = `storage "postgresql" {
  connection_url = "host=` + SocketDir + `"
  ha_enabled     = "true"
}
`
)

// ReleaseIn returns the release in the output of a Program's command version, which may be empty.
func ReleaseIn(version string) hostkeys.Release {
	return hostkeys.ParseRelease(strings.TrimPrefix(version, "OpenBao v"))
}

// Stanza returns what replaces the storage stanza in Config. An unknown release gets the stanza that suits all.
func (h Host) Stanza(r hostkeys.Release) string {
	switch {
	case h.Product == "Vault":
		return vaultStanza
	case r.AtLeast(2, 3):
		return openBaoStanza
	}
	return oldOpenBaoStanza
}
