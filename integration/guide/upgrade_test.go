//go:build guide

package guide

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestUpgrade takes a cluster of 0.7.0 through the upgrade, while Vault's clients write.
func TestUpgrade(t *testing.T) {
	require.NotEmpty(t, *released, "run make vm-test")
	c := newCluster(t, blocksOf(t, "hosts/socket.md", "Configure")[0].text)
	c.installReleased(t)
	c.initialize(t)

	w := c.startWriter(t, "upgrade", time.Second)
	c.upgradeAgents(t, w)
	c.checkSecrets(t, w.stop())

	// The new release goes on with the directory of the old one's init, and with the files of its setup.
	c.workstation.must(t, "sudo apt install ./chord-plugin_*.deb")
	c.checkHealth(t)
	c.renewCertificates(t)
	c.checkHealth(t)
}

// installReleased starts a ring as the manual of 0.7.0 did.
func (c *cluster) installReleased(t *testing.T) {
	w := c.workstation
	w.must(t, "sudo apt install /payload/old/*.deb")
	require.Equal(t, "0.7.0", strings.TrimSpace(w.must(t, "chord-plugin version -short")))
	w.must(t, "chord-plugin init -for vault 10.0.0.1 10.0.0.2 10.0.0.3")
	for _, m := range c.servers {
		bundle := m.address + ".bundle"
		w.must(t, "scp "+bundle+" "+m.address+":")
		m.must(t, "sudo apt install /payload/old/*.deb")
		m.must(t, "sudo chord-plugin setup "+bundle)
	}
	w.awaitSuccess(t, "chord-plugin status -check")
}

func (c *cluster) upgradeAgents(t *testing.T, w *writer) {
	const checksums = "sha256sum /etc/chord-plugin/*.{hcl,pem}"
	servers := invocations(t, c.servers, "vault")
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
	c.checkVault(t)
	require.Equal(t, servers, invocations(t, c.servers, "vault"), "the upgrade must not restart Vault")
}
