package integration

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

// TestUpgradeKeepsCLIs runs the CLI of each release from oldestPeer on against a new agent.
func TestUpgradeKeepsCLIs(t *testing.T) {
	for _, rel := range golden.Since(oldestPeer) {
		t.Run(rel.Version, func(t *testing.T) { useCLI(t, binaryOf(rel)) })
	}
}

// shell runs a CLI against one agent.
type shell struct {
	*ring
	cli, dir, token string
}

func (s shell) as(token string) shell {
	s.token = token
	return s
}

// exits runs a command, checks its exit code, and returns its standard output.
func (s shell) exits(code int, command string) string {
	s.t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(s.ctx, s.cli, append(strings.Fields(command), "-http-addr", s.Members[0].HTTPAddr)...)
	cmd.Dir, cmd.Stderr, cmd.Env = s.dir, &stderr, []string{"CHORD_TOKEN=" + s.token}
	out, err := cmd.Output()
	require.Equal(s.t, code, cmd.ProcessState.ExitCode(), "%s: %v\n%s%s", command, err, out, &stderr)
	return string(out)
}

// ok runs commands that must succeed.
func (s shell) ok(commands ...string) {
	s.t.Helper()
	for _, command := range commands {
		s.exits(0, command)
	}
}

func (s shell) issue(command string) (token struct{ AccessorID, SecretID string }) {
	s.t.Helper()
	s.must(json.Unmarshal([]byte(s.exits(0, command+" -json")), &token))
	return token
}

func useCLI(t *testing.T, cli string) {
	dir := t.TempDir()
	start := func() shell {
		return shell{ring: startRing(t, func(c *cluster.Config) { c.Members = 1 }), cli: cli, dir: dir}
	}
	s := start()
	s.ok("kv put app/k hello", "kv put other v", "kv put gone v", "kv delete gone", "status", "members", "ring", "locate app/k", "verify", "session list")
	require.Equal(t, "hello", s.exits(0, "kv get app/k"))
	require.Equal(t, "app/k\nother\n", s.exits(0, "kv list"))

	s.token = s.issue("token bootstrap").SecretID
	s.must(os.WriteFile(filepath.Join(dir, "rules"), []byte(`{"//": "why", "key_prefix": {"app/": {"policy": "read"}}}`), 0o600))
	s.ok("policy put app rules", "policy put app rules", "policy get app", "policy list", "token list", "token info")
	app := s.issue("token create -policy global-read-only")
	s.as(app.SecretID).ok("kv get other")
	s.ok("token update " + app.AccessorID + " -policy app")
	s.ok("role put all -policy global-read-only", "role list", "token clone "+app.AccessorID,
		"token update "+app.AccessorID+" -role all", "token update "+app.AccessorID+" -policy app")
	s.as(app.SecretID).ok("kv get other")
	s.ok("token update " + app.AccessorID + " -policy app -no-roles")
	s.as(app.SecretID).exits(1, "kv get other")
	s.ok("snapshot save ring.snap", "token delete "+app.AccessorID)
	s.as(app.SecretID).exits(1, "kv get app/k")
	s.ok("snapshot restore -replace -tokens ring.snap")
	s.as(app.SecretID).ok("kv get app/k")

	s = start()
	s.ok("snapshot restore -tokens ring.snap")
	require.Equal(t, "hello", s.as(app.SecretID).exits(0, "kv get app/k"))
}
