package pgsocket

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const testPrefix = "cluster/"

// cockroach stands in place of a product for Vault with storage "cockroachdb".
const cockroach = "cockroachdb"

// forBothHosts runs a test in virtual time, once for each storage of each host.
func forBothHosts(t *testing.T, test func(t *testing.T, product string)) {
	forHosts(t, []string{cockroach, hostsql.Vault, hostsql.OpenBao}, test)
}

// forPostgreSQL is forBothHosts for only their storage "postgresql".
func forPostgreSQL(t *testing.T, test func(t *testing.T, product string)) {
	forHosts(t, []string{hostsql.Vault, hostsql.OpenBao}, test)
}

func forHosts(t *testing.T, products []string, test func(t *testing.T, product string)) {
	for _, product := range products {
		t.Run(product, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, product) })
		})
	}
}

func newRing(t *testing.T) *memory.Store {
	ring := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	return ring
}

// A pipeListener accepts connections in memory.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	close(l.closed)
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "unix"} }

// An agent is a Server that a test can restart under its host.
type agent struct {
	*Server
	t     *testing.T
	cfg   Config
	relay *relay
	stop  func()

	mu       sync.Mutex
	listener *pipeListener
	// dialed holds the hosts' ends of the connections.
	dialed []net.Conn
}

func startAgent(t *testing.T, ring Node) *agent {
	a := &agent{t: t, relay: newRelay(t)}
	a.cfg = Config{Node: ring, Agent: a.relay.name, Relay: a.relay, Prefix: testPrefix, MaxConns: 32, Log: hclog.NewNullLogger()}
	a.start()
	t.Cleanup(func() { a.stop() })
	return a
}

func (a *agent) start() {
	l := &pipeListener{make(chan net.Conn), make(chan struct{})}
	var err error
	a.Server, err = Serve(l, a.cfg)
	require.NoError(a.t, err)
	a.stop = sync.OnceFunc(a.Server.Close)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.listener = l
}

func (a *agent) dial(ctx context.Context) (net.Conn, error) {
	near, far := net.Pipe()
	a.mu.Lock()
	l := a.listener
	a.dialed = append(a.dialed, near)
	a.mu.Unlock()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// hangUp ends all connections without a goodbye, as the kernel does for a process that was killed.
func (a *agent) hangUp() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.dialed {
		_ = c.Close()
	}
	a.dialed = nil
}

// restart replaces the Server, and lets the host replace the connections in its pool.
func (a *agent) restart(h *pghost.Host) {
	a.stop()
	a.start()
	h.DB.SetMaxIdleConns(0)
	h.DB.SetMaxIdleConns(2)
}

func (a *agent) tryHost(product string, maxConns int) (*pghost.Host, error) {
	cfg := pghost.Config{Product: product, URL: "host=/none", Dial: a.dial, MaxConns: maxConns}
	if product == cockroach {
		cfg.Product, cfg.Cockroach = hostsql.Vault, true
	}
	h, err := pghost.Open(a.t.Context(), cfg)
	if err == nil {
		a.t.Cleanup(func() { _ = h.Close() }) // Its connections may have been cut.
	}
	return h, err
}

func (a *agent) startHost(product string) *pghost.Host {
	h, err := a.tryHost(product, 0)
	require.NoError(a.t, err)
	return h
}

func (a *agent) state() string {
	synctest.Wait()
	status, _ := a.Status()
	return status.State
}

func (a *agent) problems() []string {
	_, found := a.Status()
	return problem.Messages(found, ringadmin.SeverityProblem)
}

// A server is a host that has asked for the active server's lock.
type server struct {
	*pghost.Host
	agent *agent
	lock  *pghost.Lock
	// active is closed once the server has the lock, and lost is then set.
	active chan struct{}
	lost   <-chan struct{}
}

// campaign asks for the lock in the background.
func campaign(a *agent, h *pghost.Host) *server {
	s := &server{Host: h, agent: a, lock: h.NewLock(hostkeys.ActiveLock, "value"), active: make(chan struct{})}
	go func() {
		if s.lost, _ = s.lock.Lock(a.t.Context()); s.lost != nil {
			close(s.active)
		}
	}()
	a.t.Cleanup(func() { _ = s.lock.Unlock(context.Background()) }) // Its agent may have stopped.
	return s
}

// startActive starts an agent and a host, and waits until that is active.
func startActive(t *testing.T, ring Node, product string) *server {
	a := startAgent(t, ring)
	s := campaign(a, a.startHost(product))
	<-s.active
	return s
}

// startStandby starts an agent and a host, and waits until that is waiting for the lock.
func startStandby(t *testing.T, ring Node, product string) *server {
	a := startAgent(t, ring)
	h := a.startHost(product)
	spare(t, h)
	s := campaign(a, h)
	sleep(t.Context(), 3*pollInterval)
	require.Equal(t, ringadmin.HostStandby, a.state())
	return s
}

// spare gives a host's pool a second connection, which any concurrent requests do.
func spare(t *testing.T, h *pghost.Host) {
	for range 2 {
		c, err := h.DB.Conn(t.Context())
		require.NoError(t, err)
		defer c.Close()
		rows, err := c.QueryContext(t.Context(), hostsql.Get, "/", "key")
		require.NoError(t, err)
		require.NoError(t, rows.Close())
	}
}

// tryUntilGranted acquires a lock, and never renews it.
func tryUntilGranted(t *testing.T, l *pghost.Lock) {
	for granted := false; !granted; {
		var err error
		granted, err = l.Try(t.Context())
		require.NoError(t, err)
	}
}

// stored returns the value of a host's key in the ring, or "missing".
func stored(t *testing.T, ring backend.Backend, key string) string {
	e, err := ring.Get(t.Context(), testPrefix+key, backend.GetOptions{})
	require.NoError(t, err)
	if e == nil {
		return "missing"
	}
	return string(e.Value)
}

// initialize stores what a host finds in an initialized storage.
func initialize(t *testing.T, ring backend.Backend) {
	for _, key := range []string{hostkeys.Keyring, hostkeys.WrappingKey} {
		_, err := ring.Put(t.Context(), testPrefix+key, []byte("first"), backend.PutOptions{})
		require.NoError(t, err)
	}
}

// evict ends the session of the active server, as an operator or an outage would.
func evict(t *testing.T, ring Node) {
	e, err := ring.Get(t.Context(), testPrefix+hostkeys.ActiveLock, backend.GetOptions{})
	require.NoError(t, err)
	require.NoError(t, ring.DestroySession(t.Context(), e.Session))
	synctest.Wait()
}
