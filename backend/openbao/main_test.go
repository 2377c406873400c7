package openbao

import (
	"path/filepath"
	"testing"

	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// memoryPlugin is the path of a plugin binary with the memory backend, and ringPlugin the path of
// chord-plugin itself.
var memoryPlugin, ringPlugin string

func TestMain(m *testing.M) {
	testbinary.Main(m, "../..", func(dir string) {
		memoryPlugin, ringPlugin = filepath.Join(dir, "testplugin"), filepath.Join(dir, "chord-plugin")
	}, "./plugin/internal/testplugin", "./cmd/chord-plugin")
}

// open opens the storage that a stanza describes, and closes it when the test ends.
func open(t *testing.T, stanza map[string]string) physical.Backend {
	t.Helper()
	b, err := Factory(stanza, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.(interface{ Close() error }).Close()) })
	return b
}

// storageOver returns one host's storage over a backend, which several hosts may share.
func storageOver(t *testing.T, b backend.Backend) physical.Backend {
	t.Helper()
	s, err := hosting.New(b, nil, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return New(s)
}

func newMemory() *memory.Store { return memory.New(backend.DefaultLimits()) }
