package command

import (
	"bytes"
	"io"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// slowReader delays its first read by timeout.
type slowReader struct {
	io.Reader
	timeout time.Duration
	once    sync.Once
}

func (l *slowReader) Read(p []byte) (int, error) {
	l.once.Do(func() { <-time.After(l.timeout) })
	return l.Reader.Read(p)
}

// TestSlowValueInput checks that the timeout does not include the time to read the value.
func TestSlowValueInput(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	handler := httpapi.New(httpapi.Config{Backend: store, Admin: &scripted{}})
	server := httptest.NewServer(handler)
	t.Cleanup(func() {
		server.Close()
		require.NoError(t, handler.Close())
		require.NoError(t, store.Close())
	})
	const timeout = time.Second
	typed := &slowReader{Reader: strings.NewReader("typed"), timeout: timeout}
	var stdout, stderr bytes.Buffer
	code := run(t.Context(), []string{"kv", "put", "k", "-", "-http-addr", server.URL, "-timeout", timeout.String()}, typed, &stdout, &stderr)
	require.Zero(t, code, stderr.String())
	e, err := store.Get(t.Context(), "k", backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, "typed", string(e.Value))
}

func TestDisplayValue(t *testing.T) {
	require.Equal(t, "v\n", string(displayValue([]byte("v"), true)))
	require.Equal(t, "v\n", string(displayValue([]byte("v\n"), true)))
	require.Equal(t, "v", string(displayValue([]byte("v"), false)))
}
