package connlimit

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const timeout = 20 * time.Second

func serve(t *testing.T, limits Limits, handler http.HandlerFunc) (*httptest.Server, *tracker) {
	s := httptest.NewUnstartedServer(handler)
	s.Listener = Apply(s.Config, s.Listener, limits)
	t.Cleanup(s.Close)
	return s, s.Listener.(*tracker)
}

func dial(t *testing.T, l *tracker, text string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	require.NoError(t, c.SetDeadline(time.Now().Add(timeout)))
	_, err = io.WriteString(c, text)
	require.NoError(t, err)
	return c
}

func (l *tracker) await(t *testing.T, conns, bytes int) {
	t.Helper()
	require.Eventually(t, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.waiting.Len() == conns && l.bytes == bytes
	}, timeout, time.Millisecond)
}

func requireClosed(t *testing.T, c net.Conn) {
	t.Helper()
	_, err := io.ReadAll(c)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
}

func requireServed(t *testing.T, c net.Conn, rest string) {
	t.Helper()
	_, err := io.WriteString(c, rest)
	require.NoError(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode)
}

const head = "GET / HTTP/1.1\r\nHost: a\r\n"

func TestOldestWaitingConnectionIsClosed(t *testing.T) {
	entered, release := make(chan struct{}, 3), make(chan struct{})
	s, l := serve(t, Limits{Open: 100, Conns: 2, Bytes: 1 << 20}, func(_ http.ResponseWriter, r *http.Request) {
		defer admit(t, r)()
		entered <- struct{}{}
		<-release
	})
	s.Start()
	active := dial(t, l, head+"\r\n")
	<-entered
	first := dial(t, l, "")
	l.await(t, 1, 0)
	dial(t, l, "")
	third := dial(t, l, "")
	requireClosed(t, first)
	close(release)
	requireServed(t, active, "")
	requireServed(t, third, head+"\r\n")
}

func TestUnfinishedHeadersShareABudget(t *testing.T) {
	unfinished := head + "A: " + strings.Repeat("a", 50_000) + "\r\n"
	s, l := serve(t, Limits{Open: 100, Conns: 10, Bytes: 3*len(unfinished) - 1}, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	})
	s.Start()
	silent, first := dial(t, l, ""), dial(t, l, unfinished)
	l.await(t, 2, len(unfinished))
	second, third := dial(t, l, unfinished), dial(t, l, unfinished)
	requireClosed(t, first)
	requireServed(t, second, "\r\n")
	l.await(t, 3, len(unfinished))
	requireServed(t, third, "\r\n")
	requireServed(t, silent, head+"\r\n")
	l.await(t, 3, 0)
}

func TestBodiesDoNotCount(t *testing.T) {
	for _, h2 := range []bool{false, true} {
		s, l := serve(t, Limits{Open: 100, Conns: 10, Bytes: 256 << 10}, func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
		})
		s.EnableHTTP2 = h2
		s.StartTLS()
		for range 3 {
			resp, err := s.Client().Post(s.URL, "", strings.NewReader(strings.Repeat("a", 1<<20)))
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
		}
		s.Close()
		l.await(t, 0, 0)
	}
}

func TestRequestsThatWereNotAdmittedShareABudget(t *testing.T) {
	entered := make(chan struct{}, 4)
	s, l := serve(t, Limits{Open: 100, Conns: 10, Bytes: 3*requestCost - 1}, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/admitted" {
			defer admit(t, r)()
		}
		entered <- struct{}{}
		_, _ = io.Copy(io.Discard, r.Body)
	})
	s.Start()
	var conns []net.Conn
	for _, path := range []string{"/admitted", "/", "/", "/"} {
		conns = append(conns, dial(t, l, "POST "+path+" HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n"))
		<-entered
	}
	requireClosed(t, conns[1])
	requireServed(t, conns[3], "x")
	requireServed(t, conns[2], "x")
	l.await(t, 2, 0)
	requireServed(t, conns[0], "x")
}

// TestStreamsWithoutAWindowShareABudget opens HTTP/2 streams whose responses are blocked by flow control.
func TestStreamsWithoutAWindowShareABudget(t *testing.T) {
	s, l := serve(t, Limits{Open: 100, Conns: 10, Bytes: 10 * requestCost}, func(w http.ResponseWriter, r *http.Request) {
		defer admit(t, r)()
		_, _ = io.WriteString(w, "an answer")
	})
	s.EnableHTTP2 = true
	s.StartTLS()
	config := s.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	config.NextProtos = []string{"h2"}
	c, err := tls.Dial("tcp", l.Addr().String(), config)
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, c.SetDeadline(time.Now().Add(timeout)))
	var sent, block bytes.Buffer
	sent.WriteString(http2.ClientPreface)
	frames, fields := http2.NewFramer(&sent, nil), hpack.NewEncoder(&block)
	require.NoError(t, frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}))
	for stream := uint32(1); stream < 40; stream += 2 {
		block.Reset()
		for name, value := range map[string]string{":method": "GET", ":scheme": "https", ":path": "/", ":authority": "a"} {
			require.NoError(t, fields.WriteField(hpack.HeaderField{Name: name, Value: value}))
		}
		require.NoError(t, frames.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true}))
	}
	_, err = sent.WriteTo(c)
	require.NoError(t, err)
	requireClosed(t, c)
}

func admit(t *testing.T, r *http.Request) (release func()) {
	if err := Admit(r.Context(), Normal); err != nil {
		t.Error(err)
	}
	return func() { Release(r.Context()) }
}

func TestAdmittedRequestsLeaveAReserve(t *testing.T) {
	outcome, release := make(chan error), make(chan struct{})
	s, l := serve(t, Limits{Open: 32, Conns: 100, Bytes: 1 << 20}, func(_ http.ResponseWriter, r *http.Request) {
		err := Admit(r.Context(), Priority(len(r.Header.Get("Priority"))))
		if outcome <- err; err == nil {
			<-release
			Release(r.Context())
		}
	})
	s.Start()
	idle := dial(t, l, "")
	dial(t, l, "") // two connections are spare
	var admitted []net.Conn
	for _, p := range []Priority{Low, Normal, Renewal, High} {
		request := head + "Priority: " + strings.Repeat("x", int(p)) + "\r\nConnection: close\r\n\r\n"
		for len(admitted) < int(p) {
			admitted = append(admitted, dial(t, l, request))
			require.NoError(t, <-outcome)
		}
		refused := dial(t, l, request)
		require.ErrorContains(t, <-outcome, "limit on open files")
		requireClosed(t, refused)
	}
	requireClosed(t, idle)
	close(release)
	for _, c := range admitted {
		requireServed(t, c, "")
	}
}
