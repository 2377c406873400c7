package clients

import (
	"bytes"
	"net/http"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// TestConsulClientOverTLS runs Consul's client with its usual settings against an agent that requires
// certificates and tokens.
func TestConsulClientOverTLS(t *testing.T) {
	dir := t.TempDir()
	for _, args := range [][]string{{"tls", "ca"}, {"tls", "cert", "a", "127.0.0.1"}, {"tls", "cert", "-client", "app"}} {
		made := exec.CommandContext(t.Context(), agentBinary, args...)
		made.Dir = dir
		out, err := made.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	const secret = "a-token-for-bad-days"
	addr, err := process.FreeAddr()
	require.NoError(t, err)
	var output bytes.Buffer
	agent, err := process.Start(process.Config{
		Path: agentBinary, Out: &output, Env: []string{"CHORD_RECOVERY_TOKEN=" + secret},
		Args: []string{
			"agent", "-gossip-addr", "127.0.0.1:0", "-mesh-addr", "127.0.0.1:0", "-http-addr", addr,
			"-http-tls-ca", file("chord-ca.pem"), "-http-tls-cert", file("a.pem"), "-http-tls-key", file("a-key.pem"),
		},
	})
	require.NoError(t, err)
	defer func() {
		require.NoError(t, agent.Signal(syscall.SIGINT))
		require.NoError(t, agent.Await(20*time.Second))
	}()
	client := func(token string) *api.Client {
		c, err := api.NewClient(&api.Config{Address: addr, Scheme: "https", Token: token, Transport: &http.Transport{DisableKeepAlives: true}, TLSConfig: api.TLSConfig{
			CAFile: file("chord-ca.pem"), CertFile: file("app.pem"), KeyFile: file("app-key.pem"),
		}})
		require.NoError(t, err)
		return c
	}
	operator := client(secret)
	require.Eventually(t, func() bool {
		_, err := operator.KV().Put(&api.KVPair{Key: "a", Value: []byte("v")}, nil)
		return err == nil
	}, time.Minute, 20*time.Millisecond, "%v", &output)

	first, _, err := operator.ACL().Bootstrap()
	require.NoError(t, err)
	_, _, err = client("").KV().Get("a", nil)
	require.ErrorContains(t, err, "Permission denied")
	manager := client(first.SecretID).ACL()
	policy, _, err := manager.PolicyCreate(&api.ACLPolicy{Name: "app", Rules: `key_prefix "" { policy = "read" }`}, nil)
	require.NoError(t, err)
	token, _, err := manager.TokenCreate(&api.ACLToken{Policies: []*api.ACLLink{{ID: policy.ID}}, Description: "app"}, nil)
	require.NoError(t, err)
	app := client(token.SecretID)
	pair, _, err := app.KV().Get("a", nil)
	require.NoError(t, err)
	require.Equal(t, "v", string(pair.Value))
	_, err = app.KV().Put(&api.KVPair{Key: "a"}, nil)
	require.ErrorContains(t, err, "Permission denied")
	self, _, err := app.ACL().TokenReadSelf(nil)
	require.NoError(t, err)
	require.Equal(t, "app", self.Description)
	_, err = manager.TokenDelete(token.AccessorID, nil)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, _, err := app.KV().Get("a", nil)
		return err != nil
	}, 20*time.Second, 100*time.Millisecond)
}
