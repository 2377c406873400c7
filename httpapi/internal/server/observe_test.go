package server

import (
	"context"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
)

// stuckWrites is a store whose puts end only with their context.
type stuckWrites struct{ *memory.Store }

func (stuckWrites) Put(ctx context.Context, _ string, _ []byte, _ backend.PutOptions) (uint64, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func TestDisconnectIsNotAFailureOfTheNode(t *testing.T) {
	for name, tc := range map[string]struct {
		method, target string
		// patience is how long the client waits before it disconnects.
		patience time.Duration
		want     int
	}{
		"a blocking query":       {"GET", "/v1/kv/k?index=2&wait=5m", time.Minute, statusClientClosed},
		"an impatient client":    {"PUT", "/v1/kv/k", slowRequest / 2, statusClientClosed},
		"a slow write":           {"PUT", "/v1/kv/k", 2 * slowRequest, 500},
		"a write that times out": {"PUT", "/v1/kv/k", time.Hour, 500},
		"a wait that expires":    {"GET", "/v1/kv/k?index=2&wait=1s", time.Hour, 200},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, got := memory.New(backend.DefaultLimits()), 0
				defer store.Close()
				_, err := store.Put(t.Context(), "k", []byte("old"), backend.PutOptions{})
				require.NoError(t, err)
				h := New(Config{Backend: stuckWrites{store}, Admin: apitest.NewAdmin(), Observe: func(_ string, status int, _ time.Duration) { got = status }})
				defer h.Close()

				ctx, disconnect := context.WithCancel(t.Context())
				defer disconnect()
				time.AfterFunc(tc.patience, disconnect)
				h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, tc.method, "http://127.0.0.1"+tc.target, nil))
				require.Equal(t, tc.want/100, got/100, "status %d", got)
			})
		})
	}
}
