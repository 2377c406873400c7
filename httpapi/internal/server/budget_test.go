package server

import (
	"net"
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
