package vault

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

// secrets is the number of secrets to migrate.
const secrets = 50

// fileVault returns a stopped Vault whose file storage holds secrets.
func fileVault(t *testing.T) (dir string, f *vaultfleet.Fleet) {
	dir = t.TempDir()
	f = newFleet(t, vaultfleet.Config{Servers: 1, Storage: func(int) string { return fmt.Sprintf("storage \"file\" {\n  path = %q\n}", dir) }})
	runStage(t, f, func(s *stage) {
		s.must(s.Start(s.ctx))
		s.must(s.Init(s.ctx))
		s.must(s.Unseal(s.ctx, s.Servers...))
		s.must(s.Mount(s.ctx, s.Servers[0]))
		for i := range secrets {
			s.ok(s.Servers[0], http.MethodPost, fmt.Sprintf("%s/data/old/%d", vaultfleet.KV, i), object{"data": object{"n": i}})
		}
		s.must(s.Servers[0].Stop(s.ctx))
	})
	return dir, f
}

// testMigration migrates a Vault with file storage to three uninitialized servers, unseals them with the
// old keys, and reads the old secrets.
func testMigration(t *testing.T, migrate func(s *stage, dir string)) {
	dir, old := fileVault(t)
	runStage(t, newFleet(t, vaultfleet.Config{Servers: 3}), func(s *stage) {
		s.must(s.Start(s.ctx))
		migrate(s, dir)
		s.Keys, s.Root = old.Keys, old.Root
		s.must(s.Unseal(s.ctx, s.Servers...))
		s.active()
		for i := range secrets {
			a := s.ok(s.nextServer(), http.MethodGet, fmt.Sprintf("%s/data/old/%d", vaultfleet.KV, i), nil)
			require.Equal(s, float64(i), a.Get("data", "data", "n"))
		}
		s.ok(s.nextServer(), http.MethodPost, vaultfleet.KV+"/data/new", object{"data": object{"n": 1}})
	})
}

// command runs a command and returns its output.
func (s *stage) command(path string, args ...string) string {
	s.Helper()
	cmd := exec.CommandContext(s.ctx, path, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.TempDir()}
	out, err := cmd.CombinedOutput()
	require.NoError(s, err, string(out))
	return string(out)
}

// `vault operator migrate` copies a file storage into a running ring.
func TestOperatorMigrate(t *testing.T) {
	testMigration(t, func(s *stage, dir string) {
		config := filepath.Join(s.TempDir(), "migrate.hcl")
		text := fmt.Sprintf(`storage_source "file" {
  path = %q
}
storage_destination "chord" {
  plugin_path = %q
  seeds       = %s
}
`, dir, pluginBinary, s.Seeds())
		s.must(os.WriteFile(config, []byte(text), 0o600))
		out := s.command(vaultBinary, "operator", "migrate", "-config", config)
		require.Contains(s, out, "Success! All of the keys have been migrated.")
		out = s.command(pluginBinary, "import", "-http-addr", s.Servers[0].RingAddr, "-dry-run", "vault-file", dir)
		require.Contains(s, out, "would be written: 0", "the ring must match the file storage")
	})
}

// `chord-plugin import` copies a file storage through a member's HTTP API.
func TestImport(t *testing.T) {
	testMigration(t, func(s *stage, dir string) {
		s.Log(s.command(pluginBinary, "import", "-http-addr", s.Servers[0].RingAddr, "vault-file", dir))
	})
}
