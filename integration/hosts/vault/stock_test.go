package vault

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	// stockTTL is the session_ttl of Vault's own consul storage in this test. It is the minimum allowed.
	stockTTL = 10 * time.Second
	// stockFailoverTimeout allows for twice the TTL, the lock delay of 15 s, and Vault's own failover.
	stockFailoverTimeout = 2*stockTTL + 15*time.Second + 20*time.Second
	// stockToken is the servers' ACL token, and stockRules is its policy, as given in docs/access.md.
	stockToken = "5c0a9a9e-1b8b-4c1c-9f6c-2f1d7f0c6a11"
	stockRules = `key_prefix "vault/" { policy = "write" }
session_prefix "" { policy = "write" }
service "vault" { policy = "write" }
agent_prefix "" { policy = "read" }`
)

// TestStock runs three servers with Vault's own "consul" storage, each with a local agent. The servers use
// no code from chord-plugin. The ring enforces ACLs, and the servers' token has only the permissions that
// it needs.
func TestStock(t *testing.T) {
	agents, err := cluster.New(cluster.Config{Binary: pluginBinary, Dir: t.TempDir(), Members: 3})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, agents.Close()) })
	runStage(t, newFleet(t, vaultfleet.Config{Servers: 3, Patience: 2 * stockFailoverTimeout, Storage: func(server int) string {
		return fmt.Sprintf("storage \"consul\" {\n  address = %q\n  path = \"vault/\"\n  session_ttl = \"%v\"\n  token = %q\n}", agents.Members[server].HTTPAddr, stockTTL, stockToken)
	}}), func(s *stage) {
		s.must(agents.Start(s.ctx))
		s.must(setUpACLs(s.ctx, agents.Members[0].HTTPAddr))
		startAndUnseal(s)
		checkStandbys(s)
		testEngines(s)
		stopActive(s)
		s.underLoad("killed", func(*vaultfleet.Load) {
			old := s.active()
			start := time.Now()
			_, err := old.Kill()
			s.must(err)
			next := s.active(old)
			s.Logf("%s is active %.1f s after the SIGKILL of %s", next.Name, time.Since(start).Seconds(), old.Name)
			s.restart(old)
		})
	})
}

// setUpACLs bootstraps the ring's ACLs and creates the servers' token.
func setUpACLs(ctx context.Context, addr string) error {
	anyone, err := httpapi.NewClient(httpapi.ClientConfig{Addr: addr})
	if err != nil {
		return err
	}
	defer anyone.Close() // always nil
	first, err := anyone.Bootstrap(ctx)
	if err != nil {
		return err
	}
	operator, err := httpapi.NewClient(httpapi.ClientConfig{Addr: addr, Token: first.SecretID})
	if err != nil {
		return err
	}
	defer operator.Close()
	if _, err := operator.PutPolicy(ctx, httpapi.Policy{Name: "vault", Rules: stockRules}); err != nil {
		return err
	}
	_, err = operator.CreateToken(ctx, httpapi.TokenRequest{Policies: []string{"vault"}, SecretID: stockToken})
	return err
}
