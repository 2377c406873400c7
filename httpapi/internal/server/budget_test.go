package server

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/chord"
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

// The uploads that wait have more unread bytes than net/http's default window for a connection.
func TestUploadsWaitTheirTurnOnOneHTTP2Connection(t *testing.T) {
	n := serve(t, nil)
	s := httptest.NewUnstartedServer(n.handler)
	s.Config, s.EnableHTTP2 = NewServer(n.handler), true
	s.StartTLS()
	n.Close()
	n.Server.Server = s
	require.Equal(t, "true", n.Send("PUT", "/v1/kv/small", "v").Body)
	b := n.handler.bodies
	require.True(t, b.free.TryAcquire(maxBodyBytes))
	const uploads = 12
	got := make(chan apitest.Response, uploads)
	for range uploads {
		go func() { got <- n.Send("PUT", "/v1/kv/large", strings.Repeat("v", DefaultMaxValueSize)) }()
	}
	require.Eventually(t, func() bool { return b.waiting.Load() == uploads }, 20*time.Second, time.Millisecond)
	require.Equal(t, "true", n.Send("PUT", "/v1/kv/small", "v").Body)
	b.free.Release(DefaultMaxValueSize + 1)
	for range uploads {
		require.Equal(t, "true", (<-got).Body)
	}
}

// An upload over HTTP/2 moves one window per round trip.
func TestLargestValueArrivesInTimeOverASatelliteLink(t *testing.T) {
	const largest, satelliteTrip = 15 << 20, 600 * time.Millisecond
	window := NewServer(handlerOf(t, memory.New(backend.DefaultLimits()))).HTTP2.MaxReceiveBufferPerStream
	require.Less(t, time.Duration(largest/window)*satelliteTrip, DefaultRequestTimeout/2)
}

// handlerOf returns a handler without a server, for tests in virtual time.
func handlerOf(t *testing.T, b backend.Backend) *Handler {
	h := New(Config{Backend: b, Admin: apitest.NewAdmin(), MaxValueSize: 15 << 20})
	t.Cleanup(func() { require.NoError(t, errors.Join(h.Close(), b.Close())) })
	return h
}

func statusOf(h *Handler, r *http.Request) int {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code
}

// distantStore takes a round trip for each read.
type distantStore struct{ *memory.Store }

const roundTrip = 100 * time.Millisecond

func (s distantStore) GetWithIndex(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, uint64, error) {
	<-time.After(roundTrip)
	e, err := s.Get(ctx, key, opts)
	return e, 1, err
}

func (s distantStore) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	<-time.After(roundTrip)
	return s.Store.List(ctx, q)
}

func (s distantStore) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	<-time.After(roundTrip)
	return s.Store.Txn(ctx, ops)
}

func (s distantStore) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	<-time.After(roundTrip)
	return s.Get(ctx, key, backend.GetOptions{})
}

func TestSmallReadsNeverQueueUnderAHighLimitOnValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handlerOf(t, distantStore{memory.New(backend.DefaultLimits())})
		for key, size := range map[string]int{"tiny/a": 1, "tiny/b": 1, "medium": 2 * freeBytes} {
			put := httptest.NewRequest("PUT", "/v1/kv/"+key, bytes.NewReader(make([]byte, size)))
			require.Equal(t, http.StatusOK, statusOf(h, put))
		}
		txn := "[" + strings.Repeat(`{"KV": {"Verb": "get", "Key": "tiny/a"}},`, 47) + `{"KV": {"Verb": "set", "Key": "k"}}]`
		began := time.Now()
		var wg sync.WaitGroup
		for range 96 {
			for _, r := range []*http.Request{
				httptest.NewRequest("PUT", "/v1/txn", strings.NewReader(txn)),
				httptest.NewRequest("POST", "/v1/chord/pop/tiny/a", nil),
				httptest.NewRequest("GET", "/v1/chord/list?prefix=tiny/&values", nil),
				httptest.NewRequest("GET", "/v1/kv/tiny/a", nil),
				httptest.NewRequest("GET", "/v1/kv/medium", nil),
			} {
				wg.Go(func() { assert.Equal(t, http.StatusOK, statusOf(h, r), r.URL) })
			}
		}
		wg.Wait()
		require.Equal(t, roundTrip, time.Since(began))
	})
}

// slowBody delivers freeBytes in each round trip.
type slowBody struct{ left int }

func (b *slowBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	n := min(len(p), b.left, freeBytes)
	<-time.After(roundTrip * time.Duration(n) / freeBytes)
	b.left -= n
	return n, nil
}

// sendUploads sends bodies of the given size at once, and returns how many times as long as one of them that took.
func sendUploads(t *testing.T, h *Handler, count, size int, declared bool) float64 {
	began := time.Now()
	var wg sync.WaitGroup
	for range count {
		r := httptest.NewRequest("PUT", "/v1/kv/k", &slowBody{size})
		if declared {
			r.ContentLength = int64(size)
		}
		wg.Go(func() { assert.Equal(t, http.StatusOK, statusOf(h, r)) })
	}
	wg.Wait()
	return float64(time.Since(began)) / float64(roundTrip*time.Duration(size)/freeBytes)
}

func TestBodyOfUnknownLengthIsChargedAsItArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handlerOf(t, memory.New(backend.DefaultLimits()))
		require.InDelta(t, 1, sendUploads(t, h, 96, 3*freeBytes, false), 0.01)
	})
}

// The uploads need four times the budget, and all of them have begun before any of them ends.
func TestUploadsBeyondTheBudgetDoNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, budget = 128 << 10, 2 << 20
		h := handlerOf(t, memory.New(backend.DefaultLimits()))
		h.bodies = newBudget("uploads", budget)
		require.Less(t, sendUploads(t, h, 4*budget/size, size, true), 8.0, "at least half of the budget is in use")
		sendUploads(t, h, 4*budget/size, size, false)
		require.True(t, h.bodies.free.TryAcquire(budget) && h.bodies.partial.TryAcquire(budget/2), "nothing has leaked")
	})
}

func TestChangeWaitsForRoomForItsResult(t *testing.T) {
	var audit apitest.AuditLog
	m := ringOfOne(t)
	n := serve(t, func(c *Config) { c.Backend, c.Audit = m, audit.Add })
	const remove = `{"KV": {"Verb": "delete", "Key": "k"}}]`
	b := n.handler.responses
	for _, c := range []struct {
		size                 int
		method, target, body string
	}{
		{2 * freeBytes, "POST", "/v1/chord/pop/k", ""},
		{2 * freeBytes, "PUT", "/v1/txn", `[{"KV": {"Verb": "get-tree", "Key": "k"}},` + remove},
		{freeBytes / 8, "PUT", "/v1/txn", "[" + strings.Repeat(`{"KV": {"Verb": "get", "Key": "k"}},`, 16) + remove},
	} {
		value := strings.Repeat("v", c.size)
		n.Send("PUT", "/v1/kv/k", value)
		audit.Take()
		require.NoError(t, b.free.Acquire(t.Context(), maxResponseBytes))
		got := make(chan apitest.Response, 1)
		go func() { got <- n.Send(c.method, c.target, c.body) }()
		require.Eventually(t, func() bool { return b.waiting.Load() == 1 }, 20*time.Second, time.Millisecond, c.body)
		e, err := m.Get(t.Context(), "k", backend.GetOptions{})
		require.NoError(t, err)
		require.NotNil(t, e, "nothing has changed yet")
		b.free.Release(maxResponseBytes)
		require.Contains(t, (<-got).Body, base64.StdEncoding.EncodeToString([]byte(value)))
		require.Equal(t, http.StatusNotFound, n.Send("GET", "/v1/kv/k", "").Status)
		require.Len(t, audit.Take(), 1)
	}
}

// readCounter counts the gets that have returned a value.
type readCounter struct {
	*chord.Instance
	reads atomic.Int64
}

func (c *readCounter) GetWithIndex(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, uint64, error) {
	e, index, err := c.Instance.GetWithIndex(ctx, key, opts)
	if e != nil {
		c.reads.Add(1)
	}
	return e, index, err
}

func TestLargeValueIsChargedBeforeTheOwnersAreAsked(t *testing.T) {
	m := &readCounter{Instance: ringOfOne(t)}
	n := serve(t, func(c *Config) { c.Backend, c.MaxValueSize = m, 2*DefaultMaxValueSize })
	value := strings.Repeat("v", 2*freeBytes)
	n.Send("PUT", "/v1/kv/large", value)
	n.Send("PUT", "/v1/kv/small", "v")
	b := n.handler.responses
	require.NoError(t, b.free.Acquire(t.Context(), maxResponseBytes))
	got := make(chan apitest.Response, 1)
	go func() { got <- n.Send("GET", "/v1/kv/large?raw", "") }()
	require.Eventually(t, func() bool { return b.waiting.Load() == 1 }, 20*time.Second, time.Millisecond)
	require.Zero(t, m.reads.Load())
	require.Equal(t, "v", n.Send("GET", "/v1/kv/small?raw", "").Body)
	b.free.Release(maxResponseBytes)
	require.Equal(t, value, (<-got).Body)
}
