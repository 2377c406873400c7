package bundle

// A Host describes the official package of a server that stores its data in the ring.
type Host struct {
	Product string
	// Group is the group of the server's user, Unit its systemd unit, and Config its configuration file.
	Group, Unit, Config string
	// Stanza replaces the storage stanza in Config.
	Stanza string
}

const storageStanza = `storage "postgresql" {
  connection_url = "host=` + SocketDir + `"
  ha_enabled     = "true"
  max_parallel   = 1000
}
`

// Hosts has the servers by the name that follows init -for.
var Hosts = map[string]Host{
	"vault": {
		Product: "Vault", Group: "vault", Unit: "vault.service", Config: "/etc/vault.d/vault.hcl",
		Stanza: storageStanza,
	},
	"openbao": {
		Product: "OpenBao", Group: "openbao", Unit: "openbao.service", Config: "/etc/openbao/openbao.hcl",
		Stanza: storageStanza + "\ndisable_standby_reads = true\n",
	},
}
