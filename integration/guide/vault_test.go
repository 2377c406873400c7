//go:build guide

package guide

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const vaultConfig = `api_addr      = "http://%[1]s:8200"
cluster_addr  = "https://%[1]s:8201"
disable_mlock = true

listener "tcp" {
  address     = "%[1]s:8200"
  tls_disable = true
}

%[2]s
%[3]s`

const raftStanza = `storage "raft" {
  path = "/opt/vault/data"
  retry_join { leader_api_addr = "http://10.0.0.1:8200" }
}
`

const sealStanza = `seal "transit" {
  address    = "http://` + workstationAddress + `:8200"
  token      = %q
  mount_path = "transit"
  key_name   = "seal"
}
`

// unsealDropIn unseals the workstation's Vault at each start, because it stands in for a service that is always there.
const unsealDropIn = `[Unit]
StartLimitIntervalSec=0
[Service]
ExecStartPost=curl -fsS -o /dev/null -d '{"key": %q}' http://` + workstationAddress + `:8200/v1/sys/unseal
`

// firstSecrets is the number of secrets that a cluster gets when it is initialized.
const firstSecrets = 10

var raftStanzaPattern = regexp.MustCompile(`(?ms)^storage "raft" \{$.*?^\}\n`)

// A cluster is Vault on several machines, with auto-unseal through another Vault on the workstation.
type cluster struct {
	*lab
	servers []*machine
	// seal and storage are the stanzas that a new server gets.
	seal, storage string
	rootToken     string
	// secrets are the names of those that must be readable.
	secrets []string
	// token may read the secrets, and so could revokedToken.
	token, revokedToken string
}

// initialization is the answer of sys/init.
type initialization struct {
	Keys      []string
	RootToken string `json:"root_token"`
}

// newCluster installs Vault on three machines, and does not start it.
func newCluster(t *testing.T, storage string) *cluster {
	c := &cluster{lab: newLab(t), storage: storage}
	c.startSeal(t)
	for _, address := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
		c.addServer(t, address)
	}
	return c
}

func (c *cluster) startSeal(t *testing.T) {
	w := c.workstation
	w.mustRoot(t, fmt.Sprintf(vaultConfig, w.address, `storage "file" { path = "/opt/vault/data" }`, ""), "/payload/install-vault")
	w.mustRoot(t, "", "systemctl enable --now vault")
	var seal initialization
	c.post(t, w, "", "sys/init", `{"secret_shares": 1, "secret_threshold": 1}`, &seal)
	c.post(t, w, "", "sys/unseal", fmt.Sprintf(`{"key": %q}`, seal.Keys[0]), nil)
	c.post(t, w, seal.RootToken, "sys/mounts/transit", `{"type": "transit"}`, nil)
	c.post(t, w, seal.RootToken, "transit/keys/seal", `{}`, nil)
	w.mustRoot(t, fmt.Sprintf(unsealDropIn, seal.Keys[0]), "install -D -m 644 /dev/stdin /etc/systemd/system/vault.service.d/unseal.conf")
	c.seal = fmt.Sprintf(sealStanza, seal.RootToken)
}

// addServer adds a machine on which Vault is installed and configured, but neither enabled nor running.
func (c *cluster) addServer(t *testing.T, address string) *machine {
	m := c.addMachine(t, address)
	m.mustRoot(t, fmt.Sprintf(vaultConfig, address, c.storage, c.seal), "/payload/install-vault")
	c.servers = append(c.servers, m)
	return m
}

// removeServer loses a machine and its disk without warning.
func (c *cluster) removeServer(t *testing.T, address string) {
	m := c.machines[address]
	m.control(t, "kill")
	m.control(t, "erase")
	delete(c.machines, address)
	c.servers = slices.DeleteFunc(c.servers, func(other *machine) bool { return other == m })
}

// initialize starts and initializes the servers, logs the workstation in, and stores secrets and tokens.
func (c *cluster) initialize(t *testing.T) {
	first := c.servers[0]
	first.mustRoot(t, "", "systemctl enable --now vault")
	var created initialization
	c.post(t, first, "", "sys/init", `{"recovery_shares": 1, "recovery_threshold": 1}`, &created)
	c.rootToken = created.RootToken
	c.awaitServers(t, first)
	for _, m := range c.servers[1:] {
		m.mustRoot(t, "", "systemctl enable --now vault")
	}
	c.awaitServers(t, c.servers...)
	c.workstation.must(t, fmt.Sprintf("echo export VAULT_ADDR=http://%s:8200 >>~/.profile; printf %s >~/.vault-token", first.address, c.rootToken))

	c.post(t, first, c.rootToken, "sys/mounts/secret", `{"type": "kv"}`, nil)
	c.post(t, first, c.rootToken, "sys/policies/acl/reader", `{"policy": "path \"secret/*\" { capabilities = [\"read\"] }"}`, nil)
	for i := range firstSecrets {
		c.addSecret(t, first, fmt.Sprint("first-", i))
	}
	c.token, c.revokedToken = c.createToken(t), c.createToken(t)
	require.NoError(t, c.read(first, c.revokedToken, "first-0"))
	c.post(t, first, c.revokedToken, "auth/token/revoke-self", `{}`, nil)
}

func (c *cluster) createToken(t *testing.T) string {
	var created struct {
		Auth struct {
			Token string `json:"client_token"`
		}
	}
	c.post(t, c.servers[0], c.rootToken, "auth/token/create", `{"policies": ["reader"]}`, &created)
	return created.Auth.Token
}

// replaceStorage makes the one edit that the guide asks for.
func (c *cluster) replaceStorage(t *testing.T, stanza string) {
	for _, m := range c.servers {
		config := m.mustRoot(t, "", "cat /etc/vault.d/vault.hcl")
		require.Regexp(t, raftStanzaPattern, config)
		m.mustRoot(t, raftStanzaPattern.ReplaceAllLiteralString(config, stanza), "cat >/etc/vault.d/vault.hcl")
	}
	c.storage = stanza
}

func vaultURL(m *machine, path string) string { return "http://" + m.address + ":8200/v1/" + path }

func (c *cluster) post(t *testing.T, m *machine, token, path, body string, reply any) {
	t.Helper()
	_, err := c.fetch(Request{Method: http.MethodPost, URL: vaultURL(m, path), Token: token, Body: body}, reply)
	require.NoError(t, err)
}

func valueOf(name string) string { return "the value of " + name }

func (c *cluster) write(m *machine, name string) error {
	body := fmt.Sprintf(`{"value": %q}`, valueOf(name))
	_, err := c.fetch(Request{Method: http.MethodPost, URL: vaultURL(m, "secret/"+name), Token: c.rootToken, Body: body}, nil)
	return err
}

func (c *cluster) addSecret(t *testing.T, m *machine, name string) {
	t.Helper()
	require.NoError(t, c.write(m, name))
	c.secrets = append(c.secrets, name)
}

func (c *cluster) read(m *machine, token, name string) error {
	var secret struct{ Data struct{ Value string } }
	_, err := c.fetch(Request{Method: http.MethodGet, URL: vaultURL(m, "secret/"+name), Token: token}, &secret)
	if err == nil && secret.Data.Value != valueOf(name) {
		return fmt.Errorf("the secret %s is %q", name, secret.Data.Value)
	}
	return err
}

// awaitServers waits until the servers are unsealed, and all follow the one of them that is active.
func (c *cluster) awaitServers(t *testing.T, servers ...*machine) {
	t.Helper()
	c.await(t, "Vault", func() error {
		active := 0
		for _, m := range servers {
			var health struct{ Standby bool }
			_, err := c.fetch(Request{Method: http.MethodGet, URL: vaultURL(m, "sys/health?standbyok=true")}, &health)
			if err != nil {
				return err
			}
			if !health.Standby {
				active++
			}
			_, err = c.fetch(Request{Method: http.MethodGet, URL: vaultURL(m, "auth/token/lookup-self"), Token: c.rootToken}, nil)
			if err != nil {
				return err
			}
		}
		if active != 1 {
			return fmt.Errorf("%d servers are active", active)
		}
		return nil
	})
}

func (c *cluster) checkSecrets(t *testing.T, names []string) {
	t.Helper()
	for _, name := range names {
		require.NoError(t, c.read(c.servers[0], c.token, name))
	}
}

// checkVault checks that all servers serve what the cluster has stored, and that it accepts writes.
func (c *cluster) checkVault(t *testing.T) {
	t.Helper()
	c.awaitServers(t, c.servers...)
	c.checkSecrets(t, c.secrets)
	for _, m := range c.servers {
		require.NoError(t, c.read(m, c.token, "first-0"))
		status, _ := c.fetch(Request{Method: http.MethodGet, URL: vaultURL(m, "secret/first-0"), Token: c.revokedToken}, nil)
		require.Equal(t, http.StatusForbidden, status, "a revoked token at %s", m.address)
	}
	c.addSecret(t, c.servers[0], fmt.Sprint("later-", len(c.secrets)))
}
