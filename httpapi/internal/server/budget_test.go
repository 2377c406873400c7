package server

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
)

func TestLargeReadsTakeTurns(t *testing.T) {
	n := serve(t, nil)
	n.Send("PUT", "/v1/kv/small", "v")
	n.Send("PUT", "/v1/kv/large", strings.Repeat("v", 2*stallBytes))
	n.Send("PUT", "/v1/kv/encoded", strings.Repeat("v", freeBytes))
	b := n.handler.responses
	for _, path := range []string{"/v1/kv/large", "/v1/kv/encoded", "/v1/kv/large?raw&index=1", "/v1/kv/?recurse", "/v1/chord/list?values"} {
		want := n.Send("GET", path, "")
		require.NoError(t, b.free.Acquire(t.Context(), maxResponseBytes))
		got := make(chan apitest.Response, 1)
		go func() { got <- n.Send("GET", path, "") }()
		require.Eventually(t, func() bool { return b.waiting.Load() == 1 }, 20*time.Second, time.Millisecond, path)
		require.Equal(t, "v", n.Send("GET", "/v1/kv/small?raw", "").Body)
		b.free.Release(maxResponseBytes)
		require.Equal(t, want.Body, (<-got).Body, path)
	}
}

func TestStalledClientYieldsOnlyToAWaitingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget("responses", maxResponseBytes)
		ended := make(chan error, 4)
		for range cap(ended) {
			conn, client := net.Pipe()
			defer client.Close()
			s := &share{budget: b}
			require.True(t, s.grow(maxResponseBytes))
			go s.transfer(conn.SetWriteDeadline, func() {
				_, err := conn.Write([]byte("unread"))
				ended <- err
				s.release()
			})
		}
		<-time.After(10 * stallTime)
		require.Empty(t, ended)
		require.NoError(t, (&share{budget: b}).await(t.Context(), maxResponseBytes))
		require.ErrorIs(t, <-ended, os.ErrDeadlineExceeded)
	})
}

// stallResponse serves a request until it writes its response, and holds it there until finish is called.
func (n *node) stallResponse(method, target, body string) (finish func()) {
	w := stalledWriter{httptest.NewRecorder(), make(chan struct{})}
	go func() {
		defer close(w.turn)
		n.handler.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	}()
	<-w.turn
	return func() {
		for range w.turn {
		}
		require.Equal(n.t, http.StatusOK, w.Code)
	}
}

// stalledWriter sends on turn when a write begins, and again before it ends.
type stalledWriter struct {
	*httptest.ResponseRecorder
	turn chan struct{}
}

func (w stalledWriter) Write(b []byte) (int, error) {
	w.turn <- struct{}{}
	w.turn <- struct{}{}
	return len(b), nil
}

func TestUnreadResponseHoldsUpNoUpload(t *testing.T) {
	n := serve(t, nil)
	defer n.stallResponse("PUT", "/v1/kv/k", strings.Repeat("v", 2*freeBytes))()
	require.True(t, n.handler.bodies.free.TryAcquire(maxBodyBytes))
}

func TestWatchersShareTheChargeOfAListing(t *testing.T) {
	n := serve(t, nil)
	n.Send("PUT", "/v1/kv/app/a", "v")
	const watch = "/v1/kv/app/?recurse&index="
	index := n.Send("GET", watch+"1", "").Header.Get("X-Consul-Index")
	n.Send("PUT", "/v1/kv/app/b", strings.Repeat("v", stallBytes))
	b := n.handler.responses
	const once = 2 * stallBytes
	func() {
		for range 3 {
			defer n.stallResponse("GET", watch+index, "")()
		}
		require.True(t, b.free.TryAcquire(maxResponseBytes-once))
		require.False(t, b.free.TryAcquire(once))
	}()
	require.True(t, b.free.TryAcquire(once))
	require.Empty(t, b.common)
}

func TestUploadWithoutRoomStallsNoHTTP2Connection(t *testing.T) {
	n := serve(t, nil)
	s := httptest.NewUnstartedServer(n.handler)
	s.EnableHTTP2 = true
	s.StartTLS()
	n.Close()
	n.Server.Server = s
	large := strings.Repeat("v", DefaultMaxValueSize)
	require.True(t, n.handler.bodies.free.TryAcquire(maxBodyBytes))
	for range 3 { // Together they exceed the connection's window.
		got := n.Send("PUT", "/v1/kv/large", large)
		require.Equal(t, http.StatusServiceUnavailable, got.Status)
		require.NotContains(t, got.Body, "timed out")
	}
	require.Equal(t, "true", n.Send("PUT", "/v1/kv/small", "v").Body)
	n.handler.bodies.free.Release(maxBodyBytes)
	require.Equal(t, "true", n.Send("PUT", "/v1/kv/large", large).Body)
}

func TestStalledClientYieldsToARefusedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget("uploads", maxBodyBytes)
		stalled := &share{budget: b}
		require.True(t, stalled.grow(stallBytes) && b.free.TryAcquire(maxBodyBytes-stallBytes))
		expired := make(chan time.Time, 1)
		stalled.transfer(func(at time.Time) error { expired <- at; return nil }, func() {
			<-time.After(2 * stallTime)
			require.Error(t, (&share{budget: b}).demand(stallBytes))
			<-time.After(stallTime)
		})
		require.Len(t, expired, 1)
		require.Zero(t, b.waiting.Load())
	})
}
