package vault

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

const (
	// buildTimeout bounds the build, which takes minutes on a cold cache.
	buildTimeout = 30 * time.Minute
	// stageTimeout bounds each stage of a test.
	stageTimeout = 4 * time.Minute
)

// vaultBinary and pluginBinary are the binaries under test.
var vaultBinary, pluginBinary string

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	dir, err := os.MkdirTemp("", "vault-test-")
	if err != nil {
		return 1, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	ctx, cancel := context.WithTimeout(context.Background(), buildTimeout)
	defer cancel()
	start := time.Now()
	if vaultBinary, pluginBinary, err = vaultfleet.Build(ctx, ".", dir); err != nil {
		return 1, err
	}
	fmt.Printf("built Vault and the plugin in %.0f s\n", time.Since(start).Seconds())
	if code = m.Run(); code == 0 {
		if err := goleak.Find(); err != nil {
			return 1, fmt.Errorf("the tests leaked goroutines: %w", err)
		}
	}
	return code, nil
}

// stage is one part of a test, with its servers and its deadline.
type stage struct {
	*testing.T
	*vaultfleet.Fleet
	ctx  context.Context
	turn int // selects the next server
}

func (s *stage) must(err error) {
	s.Helper()
	require.NoError(s, err)
}

// newFleet prepares servers that are killed when the test ends.
func newFleet(t *testing.T, cfg vaultfleet.Config) *vaultfleet.Fleet {
	t.Helper()
	cfg.Vault, cfg.Plugin, cfg.Dir = vaultBinary, pluginBinary, t.TempDir()
	f, err := vaultfleet.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	return f
}

// runStage runs one stage within stageTimeout.
func runStage(t *testing.T, f *vaultfleet.Fleet, part func(*stage)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stageTimeout)
	defer cancel()
	part(&stage{T: t, Fleet: f, ctx: ctx})
}

// ok sends a request and requires it to succeed.
func (s *stage) ok(server *vaultfleet.Server, method, path string, body map[string]any) *vaultfleet.Answer {
	s.Helper()
	a, err := server.Must(s.ctx, s.Root, method, path, body)
	s.must(err)
	return a
}

// status sends a request and returns the HTTP status.
func (s *stage) status(server *vaultfleet.Server, token, method, path string, body map[string]any) int {
	s.Helper()
	a, err := server.Ask(s.ctx, token, method, path, body)
	s.must(err)
	return a.Status
}

func (s *stage) active(except ...*vaultfleet.Server) *vaultfleet.Server {
	s.Helper()
	active, err := s.Active(s.ctx, except...)
	s.must(err)
	return active
}
