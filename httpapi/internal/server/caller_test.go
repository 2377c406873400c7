package server

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
)

// cutOffRecords has only its own copy of the records while cutOff is set.
type cutOffRecords struct {
	*apitest.Recorder
	cutOff atomic.Bool
}

func (r *cutOffRecords) Record(ctx context.Context, name string, stale bool) (*backend.Entry, error) {
	if r.cutOff.Load() && !stale {
		return nil, backend.Errorf(backend.NoQuorum, "", "nobody answers")
	}
	return r.Recorder.Record(ctx, name, stale)
}

// The agent's copy has no tokens, but may be older than the first one.
func TestKeysStayClosedUntilAQuorumSaysThatACLsAreOff(t *testing.T) {
	t.Parallel()
	ring := &cutOffRecords{}
	ring.cutOff.Store(true)
	n := serve(t, func(c *Config) {
		ring.Recorder = apitest.NewRecorder(t, c.Backend)
		c.Backend = ring
	})
	_, err := ring.Put(t.Context(), "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	for _, request := range []string{
		"GET /v1/kv/k?stale", "GET /v1/kv/?keys", "PUT /v1/kv/k", "GET /v1/chord/list", "GET /v1/chord/changes", "GET /v1/chord/watch?key=k", "PUT /v1/txn", "GET /v1/snapshot",
	} {
		method, path := split(request)
		require.Contains(t, n.Send(method, path, "").Body, "cannot tell whether ACLs protect", request)
	}
	require.Equal(t, 200, n.Send("GET", "/v1/agent/members", "").Status)
	ring.cutOff.Store(false)
	require.Eventually(t, func() bool { return n.Send("GET", "/v1/kv/k?stale", "").Status == 200 }, 20*time.Second, 10*time.Millisecond)
}
