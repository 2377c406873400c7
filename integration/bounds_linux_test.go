package integration

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// boundedFiles is the agent's limit on open files, of which its clients must leave storeFiles unused.
	boundedFiles = 2048
	storeFiles   = 512
	// boundedMemory is the most memory that the agent may use. The kernel stops it at twice that. From half
	// of it on, the agent collects its garbage, so that the test measures what requests hold.
	boundedMemory = 1536 << 20
	// crowdSize is the number of callers for a route that transfers much or waits, and for each listener.
	crowdSize = 450
	// largeValue is the size of the values, which is also the limit for a value over HTTP.
	largeValue = 4 << 20
)

// TestEveryRouteIsBounded sends slow, stalled and large requests to every route of every listener of an agent
// with little memory and few file descriptors. Meanwhile monitoring, writes and backups must keep working.
func TestEveryRouteIsBounded(t *testing.T) {
	a := startBounded(t)
	peak := process.Peak(a.member.PID())
	defer func() {
		used, err := peak()
		t.Logf("peak memory: %d MiB", used>>20)
		require.NoError(t, err)
		require.Less(t, used, int64(boundedMemory))
	}()
	routes := routesIn(t, "../httpapi/internal/server/routes.go")
	require.Greater(t, len(routes), 100)

	// A request whose body never ends has no effect. Of the few that ignore their bodies, only popitem finds
	// something to change: the only member of a ring cannot leave it.
	for addr, routes := range map[string][]string{a.member.HTTPAddr: routes, a.socket: routes, a.metrics: routesIn(t, "../agent/internal/agent/metrics_port.go")} {
		c := a.newCrowd()
		for _, route := range routes {
			for _, token := range []string{"unknown", a.token} {
				head := a.head(route, token, "none")
				c.send(addr, head+strings.Repeat("A: a\r\n", 1000), nil)
				c.send(addr, head+"Content-Length: 100\r\n\r\n{", nil)
				c.send(addr, head+"Transfer-Encoding: chunked\r\n\r\nfffff\r\n", a.value[:64<<10])
			}
		}
		a.requireReserve("all routes at " + addr)
		c.leave()
	}

	// Each route that turns out to take or return much gets a crowd of its own.
	a.fill()
	var crowded []string
	slices.Sort(routes) // The reads come before popitem.
	for _, route := range routes {
		head, body := a.head(route, a.token, "app/value"), []byte(nil)
		switch {
		case strings.HasPrefix(route, "GET /v1/snapshot"): // see below
			continue
		case strings.HasPrefix(route, "GET "):
			if _, text, err := a.call(a.member.HTTPAddr, "GET", a.target(route, "app/value"), ""); err == nil && len(text) < 256<<10 {
				continue
			}
		case strings.Contains(route, "?"): // The route without the parameter reads the same body.
			continue
		default:
			head, body = a.head(route, a.token, "none")+fmt.Sprintf("Content-Length: %d\r\n", largeValue), a.value[1:]
			if !a.wantsBody(head) {
				continue
			}
		}
		c := a.newCrowd()
		for range crowdSize {
			c.send(a.member.HTTPAddr, head+"\r\n", body)
		}
		a.awaitQuiet()
		a.requireReserve(route)
		c.leave()
		crowded = append(crowded, route)
	}
	require.Subset(t, crowded, []string{"GET /v1/kv/*", "PUT /v1/kv/*", "GET /v1/chord/changes", "GET /ui/value", "POST /v1/chord/txn"})

	// Exports, blocking queries and idle connections try to take all views and descriptors.
	var quiet struct{ Cursor string }
	a.must(json.Unmarshal(a.requireServed(a.member.HTTPAddr, "GET", "/v1/chord/changes?prefix=none/", ""), &quiet))
	c := a.newCrowd()
	for range 8 {
		c.send(a.member.HTTPAddr, a.head("GET /v1/snapshot?prefix", a.token, "")+"\r\n", nil)
	}
	a.awaitQuiet()
	for range crowdSize {
		c.send(a.member.HTTPAddr, "GET /v1/chord/changes?prefix=none/&wait=1m&cursor="+quiet.Cursor+"&token="+a.token+" HTTP/1.1\r\nHost: localhost\r\n\r\n", nil)
		for _, addr := range []string{a.member.HTTPAddr, a.socket, a.metrics, a.member.MeshAddr, a.member.GossipAddr} {
			c.send(addr, "", nil)
		}
	}
	a.awaitQuiet()
	a.requireReserve("idle connections")
	a.requireServed(a.member.HTTPAddr, "PUT", "/v1/kv/small", "v")
	a.requireServed(a.member.HTTPAddr, "GET", "/v1/snapshot", "")
}

// routesIn returns the patterns of the route table in a source file. The tables are not exported.
func routesIn(t *testing.T, path string) (routes []string) {
	source, err := os.ReadFile(path)
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(`"([A-Z]+ /[^" ]*)"`).FindAllSubmatch(regexp.MustCompile(`(?m)^\s*//.*`).ReplaceAll(source, nil), -1) {
		routes = append(routes, string(match[1]))
	}
	require.NotEmpty(t, routes, path)
	return routes
}

// boundedAgent is a ring of one member with ACLs.
type boundedAgent struct {
	*ring
	member          *cluster.Member
	socket, metrics string
	token, cursor   string
	value           []byte
}

func startBounded(t *testing.T) *boundedAgent {
	metrics, err := process.FreeAddr()
	require.NoError(t, err)
	limited := filepath.Join(t.TempDir(), "limited")
	script := fmt.Sprintf("#!/bin/sh\nulimit -n %d && ulimit -d %d && GOMEMLIMIT=%d exec %q \"$@\"\n", boundedFiles, 2*boundedMemory>>10, boundedMemory/2, binary)
	require.NoError(t, os.WriteFile(limited, []byte(script), 0o700))
	dir, err := os.MkdirTemp("", "") // The path of a socket must be short.
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	r := startRing(t, func(c *cluster.Config) {
		c.Members, c.Binary, c.Dir = 1, limited, dir
		c.Args = []string{"-metrics-addr", metrics, "-http-max-value-size", fmt.Sprint(largeValue)}
	})
	a := &boundedAgent{ring: r, member: r.Members[0], socket: filepath.Join(r.Members[0].DataDir, "api.sock"), metrics: metrics, value: make([]byte, largeValue)}
	rand.Read(a.value)
	var got struct{ SecretID, Cursor string }
	r.must(json.Unmarshal(a.requireServed(a.member.HTTPAddr, "GET", "/v1/chord/changes?prefix=app/", ""), &got))
	r.must(json.Unmarshal(a.requireServed(a.member.HTTPAddr, "PUT", "/v1/acl/bootstrap", ""), &got))
	a.token, a.cursor = got.SecretID, got.Cursor
	return a
}

// fill stores a large value, and a megabyte of names.
func (a *boundedAgent) fill() {
	r := a.ring
	api, err := httpapi.NewClient(httpapi.ClientConfig{Addr: a.member.HTTPAddr, Token: a.token})
	r.must(err)
	defer api.Close()
	_, err = api.Put(r.ctx, "app/value", a.value, backend.PutOptions{})
	r.must(err)
	for i := range 4 {
		ops := make([]backend.TxnOp, backend.MaxTxnOps)
		for j := range ops {
			ops[j] = backend.TxnOp{Verb: backend.VerbSet, Key: fmt.Sprintf("app/value/%d/%02000d", i, j)}
		}
		_, err = api.Txn(r.ctx, ops)
		r.must(err)
	}
}

// target returns a URL for a route that has the name wherever the route could look for one.
func (a *boundedAgent) target(route, name string) string {
	_, path, _ := strings.Cut(route, " ")
	path, param, _ := strings.Cut(strings.Replace(path, "*", name, 1), "?")
	switch {
	case strings.HasPrefix(path, "/v1/acl/"): // These reject unknown parameters.
		return path
	case path == "/v1/chord/changes":
		return path + "?prefix=app/&cursor=" + a.cursor
	}
	return fmt.Sprintf("%s?key=%s&prefix=%[2]s&values&%s", path, name, param)
}

// head returns the header of a request, without the empty line that ends it.
func (a *boundedAgent) head(route, token, name string) string {
	method, _, _ := strings.Cut(route, " ")
	return fmt.Sprintf("%s %s HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: %s\r\nCookie: chord_token=%[3]s\r\nContent-Type: application/x-www-form-urlencoded\r\n", method, a.target(route, name), token)
}

// wantsBody reports whether the agent begins to read the body that a header announces.
func (a *boundedAgent) wantsBody(head string) bool {
	conn, err := net.Dial("tcp", a.member.HTTPAddr)
	a.must(err)
	defer conn.Close()
	a.must(conn.SetDeadline(time.Now().Add(testTimeout)))
	_, err = io.WriteString(conn, head+"Expect: 100-continue\r\n\r\n")
	a.must(err)
	var status int
	_, err = fmt.Fscanf(conn, "HTTP/1.1 %d", &status)
	a.must(err)
	return status == http.StatusContinue
}

func networkOf(addr string) string {
	if filepath.IsAbs(addr) {
		return "unix"
	}
	return "tcp"
}

// call sends a request over a new connection. At the socket, it calls as the owner.
func (a *boundedAgent) call(addr, method, target, body string) (status int, text []byte, err error) {
	ctx, cancel := context.WithTimeout(a.t.Context(), cluster.DefaultPatience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "http://localhost"+target, strings.NewReader(body))
	a.must(err)
	if addr != a.socket {
		r.Header = http.Header{"X-Consul-Token": {a.token}, "Cookie": {"chord_token=" + a.token}}
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial(networkOf(addr), addr)
	}}).RoundTrip(r)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	text, err = io.ReadAll(resp.Body)
	return resp.StatusCode, text, err
}

// requireServed repeats a request until it succeeds. It gives up before stalled requests would time out.
func (a *boundedAgent) requireServed(addr, method, target, body string) (text []byte) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), cluster.DefaultPatience)
	defer cancel()
	a.must(process.Wait(ctx, method+" "+target+" at "+addr, func(context.Context) (err error) {
		var status int
		if status, text, err = a.call(addr, method, target, body); err == nil && status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", status, bytes.TrimSpace(text))
		}
		return err
	}))
	return text
}

// requireReserve checks that a crowd leaves enough for monitoring and the store.
func (a *boundedAgent) requireReserve(crowd string) {
	a.t.Helper()
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", a.member.PID()))
	require.NoError(a.t, err, crowd)
	used, err := process.Memory(a.member.PID())
	require.NoError(a.t, err, crowd)
	a.t.Logf("%s: %d files, %d MiB", crowd, len(files), used>>20)
	require.Less(a.t, len(files), boundedFiles-storeFiles, crowd)
	a.requireServed(a.member.HTTPAddr, "GET", "/v1/health", "")
	a.requireServed(a.metrics, "GET", "/metrics", "")
	a.requireServed(a.socket, "PUT", "/v1/kv/small", "v")
}

// awaitQuiet gives the agent up to 600 ms to take in a crowd. It returns early if the agent uses no CPU.
func (a *boundedAgent) awaitQuiet() {
	var before time.Duration
	for range 12 {
		used, err := process.CPUTime(a.member.PID())
		if err != nil || used-before < 5*time.Millisecond {
			return
		}
		before = used
		time.Sleep(50 * time.Millisecond)
	}
}

// A crowd is a set of callers that send what they can and never read.
type crowd struct {
	t       *testing.T
	conns   []net.Conn
	sending sync.WaitGroup
}

func (a *boundedAgent) newCrowd() *crowd {
	c := &crowd{t: a.t}
	a.t.Cleanup(c.leave)
	return c
}

// smallBuffers keeps the kernel from absorbing what the agent would otherwise have to hold. The size of the
// agent's own buffer follows that of a segment. Unix sockets have no segments.
func smallBuffers(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 4<<10)
		_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_SNDBUF, 64<<10)
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400)
	})
}

func (c *crowd) send(addr, head string, body []byte) {
	var conn net.Conn
	ctx, cancel := context.WithTimeout(c.t.Context(), cluster.DefaultPatience)
	defer cancel()
	require.NoError(c.t, process.Wait(ctx, "room in the backlog of "+addr, func(ctx context.Context) (err error) {
		conn, err = (&net.Dialer{Control: smallBuffers}).DialContext(ctx, networkOf(addr), addr)
		return err
	}))
	c.conns = append(c.conns, conn)
	c.sending.Go(func() { _, _ = (&net.Buffers{[]byte(head), body}).WriteTo(conn) }) // The agent may hang up.
}

func (c *crowd) leave() {
	for _, conn := range c.conns {
		if tcp, ok := conn.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0) // Unsent data is discarded.
		}
		conn.Close()
	}
	c.conns = nil
	c.sending.Wait()
}
