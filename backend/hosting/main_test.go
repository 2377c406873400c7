package hosting

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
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

// storeOver returns a store over b, and closes it when the test ends.
func storeOver(t *testing.T, b backend.Backend) *Store {
	t.Helper()
	s, err := New(b, nil, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

func newMemory() *memory.Store { return memory.New(backend.DefaultLimits()) }

// supervisedStore is like storeOver, for a backend that is treated like a plugin.
func supervisedStore(t *testing.T, b supervisor.Process, supervision supervisor.Config) *Store {
	t.Helper()
	st, err := parse(map[string]string{"mode": string(ModeEmbedded)}, true)
	require.NoError(t, err)
	st.mode, supervision.Log = ModePlugin, hclog.NewNullLogger()
	s := newStore(st, b, supervision)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// mortal makes a backend a supervisor.Process, which dies when the channel is closed.
type mortal chan struct{}

func newMortal() mortal { return make(mortal) }

func (m mortal) Done() <-chan struct{}                           { return m }
func (mortal) Err() error                                        { return nil }
func (mortal) Status(context.Context) (*ringadmin.Status, error) { return &ringadmin.Status{}, nil }

// neverStarts is a supervisor.Config.Start that waits until the store is closed.
func neverStarts(ctx context.Context) (supervisor.Process, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}
