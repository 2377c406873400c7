package server

import (
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestTCPProbeIsNoWarning(t *testing.T) {
	for sent, warnings := range map[string]int{"": 0, "not a TLS handshake": 1} {
		var logged strings.Builder
		s := httptest.NewUnstartedServer(http.NotFoundHandler())
		s.Config.ErrorLog = log.New(errorLog{hclog.New(&hclog.LoggerOptions{Output: &logged})}, "", 0)
		s.StartTLS()
		conn, err := net.Dial("tcp", s.Listener.Addr().String())
		require.NoError(t, err)
		_, err = io.WriteString(conn, sent)
		require.NoError(t, err)
		require.NoError(t, conn.(*net.TCPConn).CloseWrite())
		_, _ = io.ReadAll(conn) // ends when the server closes the connection, or resets it
		require.NoError(t, conn.Close())
		s.Close()
		require.Equal(t, warnings, strings.Count(logged.String(), "[WARN]"), logged.String())
	}
}
