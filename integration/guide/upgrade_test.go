//go:build guide

package guide

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The manual of 0.5.0 had the user write these files by hand.
const (
	releasedConfig = `name          = "%[1]s"
zone          = "eu-west-1%[1]s"
data_dir      = "/var/lib/chord-plugin"
snapshot_dir  = "/var/backups/chord-plugin"
gossip_addr   = "%[2]s:7946"
mesh_addr     = "%[2]s:7947"
http_addr     = "%[2]s:8500"
seeds         = ["10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"]
expect        = 3
gossip_key    = "%[3]s"
tls_ca        = "/etc/chord-plugin/chord-ca.pem"
tls_cert      = "/etc/chord-plugin/node.pem"
tls_key       = "/etc/chord-plugin/node-key.pem"
http_tls_cert = "/etc/chord-plugin/node.pem"
http_tls_key  = "/etc/chord-plugin/node-key.pem"

postgres_socket       = "/run/chord-plugin/.s.PGSQL.5432"
postgres_socket_group = "vault"
`
	releasedDropIn = `[Unit]
Before=vault.service

[Service]
SupplementaryGroups=vault
`
	releasedStanza = `disable_cache = true

storage "postgresql" {
  connection_url       = "host=/run/chord-plugin"
  ha_enabled           = "true"
  max_idle_connections = 128
}
`
)

// TestUpgrade upgrades the packages of a cluster of 0.5.0 while Vault's clients write.
func TestUpgrade(t *testing.T) {
	require.NotEmpty(t, *released, "run make vm-test")
	c := newCluster(t, releasedStanza)
	c.installReleased(t)
	c.initialize(t)
	const checksums = "sha256sum /etc/chord-plugin/*.{hcl,pem}"
	servers := invocations(t, c.servers, "vault")

	w := c.startWriter(t, "upgrade", time.Second)
	for _, m := range c.servers {
		files := m.mustRoot(t, "", checksums)
		c.workstation.must(t, "scp chord-plugin_*.deb "+m.address+":")
		for _, b := range blocksOf(t, "upgrade.md", "With the package") {
			m.followForItself(t, b)
		}
		m.awaitSuccess(t, "sudo chord-plugin status | grep '^repair  *last full pass'")
		require.Equal(t, files, m.mustRoot(t, "", checksums), "the upgrade must keep the configuration")
		m.mustRoot(t, "", "cmp /proc/"+m.property(t, "chord-plugin", "MainPID")+"/exe "+bareBinary)
		w.awaitMore(t, 3)
	}
	c.checkSecrets(t, w.stop())
	c.checkVault(t)
	require.Equal(t, servers, invocations(t, c.servers, "vault"), "the upgrade must not restart Vault")

	// The operator's token and certificates are still good for the new CLI.
	c.workstation.must(t, "sudo apt install ./chord-plugin_*.deb")
	c.workstation.awaitSuccess(t,
		"CHORD_ADDR=https://10.0.0.1:8500 CHORD_CACERT=chord-ca-callers.pem CHORD_TOKEN_FILE=operator.token chord-plugin status -check")
}

// installReleased starts a ring as the manual of 0.5.0 did.
func (c *cluster) installReleased(t *testing.T) {
	w := c.workstation
	w.must(t, "sudo apt install /payload/old/*.deb; chord-plugin tls ca")
	require.Equal(t, "0.5.0", strings.TrimSpace(w.must(t, "chord-plugin version -short")))
	gossipKey := strings.TrimSpace(w.must(t, "chord-plugin keygen"))
	for i, m := range c.servers {
		name := string(rune('a' + i))
		w.must(t, fmt.Sprintf("chord-plugin tls cert %[1]s %[2]s; scp chord-ca.pem %[1]s.pem %[1]s-key.pem %[2]s:", name, m.address))
		m.must(t, "sudo apt install /payload/old/*.deb")
		m.mustRoot(t, fmt.Sprintf(releasedConfig, name, m.address, gossipKey), fmt.Sprintf(`
			cd /etc/chord-plugin
			cat >agent.hcl
			cp ~admin/chord-ca.pem .
			cp ~admin/%[1]s.pem node.pem
			cp ~admin/%[1]s-key.pem node-key.pem
			chgrp _chord-plugin *.pem
			chmod 640 *.pem`, name))
		m.mustRoot(t, releasedDropIn, `
			install -D -m 644 /dev/stdin /etc/systemd/system/chord-plugin.service.d/override.conf
			systemctl daemon-reload
			systemctl enable --now chord-plugin`)
	}
	const local = "sudo CHORD_ADDR=https://10.0.0.1:8500 CHORD_CACERT=/etc/chord-plugin/chord-ca.pem chord-plugin "
	first := c.servers[0]
	first.awaitSuccess(t, local+"status | grep '^all keys are available'")
	first.must(t, local+"token bootstrap -secret-file operator.token; sudo chown admin operator.token")
	w.must(t, "scp 10.0.0.1:operator.token .")
}
