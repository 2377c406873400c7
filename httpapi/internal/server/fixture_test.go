package server

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// node is a Handler that is served over HTTP, by default with a memory backend.
type node struct {
	*apitest.Server
	t       *testing.T
	handler *Handler
	admin   *apitest.Admin
}

// serve starts a node. If change is not nil, it may modify the configuration first.
func serve(t *testing.T, change func(*Config)) *node {
	t.Helper()
	store := memory.New(backend.DefaultLimits())
	a := apitest.NewAdmin()
	cfg := Config{Backend: store, Admin: a, NodeName: "a"}
	if change != nil {
		change(&cfg)
	}
	n := &node{t: t, handler: New(cfg), admin: a}
	n.Server = apitest.Start(t, NewServer(n.handler))
	t.Cleanup(func() {
		n.Close()
		require.NoError(t, n.handler.Close())
		require.NoError(t, store.Close())
	})
	return n
}

// TestClient is the part of httpapi.Client that the server's tests use.
type TestClient interface {
	backend.Backend
	ringadmin.Admin
	backend.Describer
	backend.Watcher
	backend.ChangeFeed
	backend.Transactional
	backend.Sessions
	backend.Locker
	Asker
	DeleteTree(ctx context.Context, prefix string) error
}

// NewTestClient returns an httpapi.Client. Package httpapi imports this package, so only the external
// test package can import it; client_test.go sets this variable.
var NewTestClient func(addr, token string) (TestClient, error)

// client returns a Client for the node.
func (n *node) client() TestClient {
	n.t.Helper()
	c, err := NewTestClient(n.Listener.Addr().String(), "")
	require.NoError(n.t, err)
	n.t.Cleanup(func() { require.NoError(n.t, c.Close()) })
	return c
}

// serveWithACLs starts a node with ACLs enabled. It returns the management token, and a function that
// returns the audit entries since its last call.
func serveWithACLs(t *testing.T, change func(*Config)) (n *node, root string, changes func() []wire.Change) {
	t.Helper()
	var audit apitest.AuditLog
	n = serve(t, func(c *Config) {
		c.Backend, c.Audit = apitest.NewRecorder(t, c.Backend), audit.Add
		if change != nil {
			change(c)
		}
	})
	return n, n.Bootstrap(), audit.Take
}

func split(line string) (method, path string) {
	_, _ = fmt.Sscanf(line, "%s %s", &method, &path)
	return method, path
}

// lineBuffer is a bytes.Buffer that is safe for concurrent use.
type lineBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lineBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lineBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
