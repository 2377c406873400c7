//go:build guide

package guide

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// networkDelay is twice as long as the official unit of Vault keeps trying.
const networkDelay = 30 * time.Second

// replacementDelay lets the ring detect a dead member, and then count the 30 seconds after which a new one replaces it.
const replacementDelay = 45 * time.Second

func (c *cluster) renewCertificates(t *testing.T) {
	running := invocations(t, c.servers, "chord-plugin", "vault")
	old := map[*machine]*x509.Certificate{}
	for _, m := range c.servers {
		old[m] = c.servedCertificate(t, m)
	}
	c.followSection(t, "access.md", "Renew the certificates")
	for _, m := range c.servers {
		c.await(t, "a new certificate", func() error {
			end := c.servedCertificate(t, m).NotAfter
			if !end.After(old[m].NotAfter) {
				return fmt.Errorf("that of %s still ends at %s", m.address, end)
			}
			return nil
		})
	}
	require.Equal(t, running, invocations(t, c.servers, "chord-plugin", "vault"), "a renewal must restart nothing")
}

func (c *cluster) servedCertificate(t *testing.T, m *machine) *x509.Certificate {
	chain := c.workstation.must(t, "curl -sS --cacert chord-ca-callers.pem -o /dev/null -w '%{certs}' https://"+m.address+":8500")
	first, _ := pem.Decode([]byte(chain))
	require.NotNil(t, first, chain)
	certificate, err := x509.ParseCertificate(first.Bytes)
	require.NoError(t, err)
	return certificate
}

// reboot reboots one machine after another. The other two must serve meanwhile.
func (c *cluster) reboot(t *testing.T) {
	for i, m := range c.servers {
		others := slices.Delete(slices.Clone(c.servers), i, i+1)
		m.shutDown(t)
		c.awaitServers(t, others...)
		c.addSecret(t, others[0], "without-"+m.address)
		m.boot(t)
		c.awaitServers(t, c.servers...)
		m.awaitSuccess(t, "sudo chord-plugin status -check")
	}
}

func (c *cluster) losePower(t *testing.T) {
	w := c.startWriter(t, "power", 0)
	w.awaitMore(t, 100)
	c.cutPower(t)
	acknowledged := w.stop()
	c.restorePower(t)
	c.awaitServers(t, c.servers...)
	c.checkSecrets(t, acknowledged)
}

// bootWithoutNetwork boots all machines, and gives them their addresses late. Nobody starts a service afterward.
func (c *cluster) bootWithoutNetwork(t *testing.T) {
	for _, m := range c.servers {
		m.shutDown(t)
	}
	for _, m := range c.servers {
		m.control(t, "boot")
	}
	for _, m := range c.servers {
		c.await(t, "Vault to fail", func() error {
			_, err := m.root("", `[ "$(systemctl show --value -p NRestarts vault)" -gt 0 ]`)
			return err
		})
	}
	c.sleep(t, networkDelay)
	for _, m := range c.servers {
		m.control(t, "connect")
	}
}

func (c *cluster) replaceMachine(t *testing.T) {
	c.removeServer(t, "10.0.0.3")
	c.sleep(t, replacementDelay)
	c.addServer(t, "10.0.0.4")
	c.followSection(t, "operations.md", "Add or replace a machine")
	c.workstation.awaitSuccess(t, `[ "$(chord-plugin ring | grep -o '^10[.0-9]*' | sort | xargs)" = "10.0.0.1 10.0.0.2 10.0.0.4" ]`)
}

// rebuildWithoutPackage installs a machine again at its address, from its existing bundle and the bare binary.
func (c *cluster) rebuildWithoutPackage(t *testing.T) {
	c.removeServer(t, "10.0.0.2")
	m := c.addServer(t, "10.0.0.2")
	c.workstation.must(t, "scp "+bareBinary+" 10.0.0.2:chord-plugin; scp 10.0.0.2.bundle 10.0.0.2:")
	for _, b := range blocksOf(t, firstDay, "Without the package") {
		m.followForItself(t, b)
	}
	m.must(t, "rm chord-plugin; sudo systemctl enable --now vault")
	c.checkHealth(t)
	m.shutDown(t)
	m.boot(t)
}

// restoreInPlace goes back to the snapshot of the first day.
func (c *cluster) restoreInPlace(t *testing.T) {
	m := c.servers[0]
	for _, server := range c.servers {
		server.must(t, "sudo systemctl stop vault")
	}
	for _, b := range blocksOf(t, "undo.md", "Restore in place") {
		b.text = strings.ReplaceAll(b.text, "BACKUP", "first.snap")
		c.workstation.follow(t, b)
	}
	for _, server := range c.servers {
		server.must(t, "sudo systemctl start vault")
	}
	c.awaitServers(t, c.servers...)
	later := c.secrets[firstSecrets:]
	require.NotEmpty(t, later)
	for _, name := range later {
		status, _ := c.fetch(Request{Method: http.MethodGet, URL: vaultURL(m, "secret/"+name), Token: c.token}, nil)
		require.Equal(t, http.StatusNotFound, status, "%s is newer than the snapshot", name)
	}
	c.secrets = c.secrets[:firstSecrets]
}
