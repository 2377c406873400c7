package httpapi

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// node is a Handler that is served over HTTP, by default with a memory backend.
type node struct {
	*apitest.Server
	t       *testing.T
	handler *Handler
}

// serve starts a node. If change is not nil, it may modify the configuration first.
func serve(t *testing.T, change func(*Config)) *node {
	t.Helper()
	store := memory.New(backend.DefaultLimits())
	cfg := Config{Backend: store, Admin: apitest.NewAdmin(), NodeName: "a"}
	if change != nil {
		change(&cfg)
	}
	n := &node{t: t, handler: New(cfg)}
	n.Server = apitest.Start(t, NewServer(n.handler))
	t.Cleanup(func() {
		n.Close()
		require.NoError(t, n.handler.Close())
		require.NoError(t, store.Close())
	})
	return n
}

// client returns a Client for the node.
func (n *node) client() *Client {
	n.t.Helper()
	c, err := NewClient(ClientConfig{Addr: n.Listener.Addr().String()})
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
		c.Backend = apitest.NewRecorder(t, c.Backend)
		c.Audit = func(change Change) { audit.Add(wire.Change(change)) }
		if change != nil {
			change(c)
		}
	})
	return n, n.Bootstrap(), audit.Take
}
