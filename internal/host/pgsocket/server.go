package pgsocket

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/internal/locking"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const (
	// acceptPause is the pause after a failure to accept a connection, as when the process is out of files.
	acceptPause = 100 * time.Millisecond
	// stepDownTimeout is how long Close waits for an active host to step down. Early in a term, the host does not ask
	// until its first renewal is due.
	stepDownTimeout = renewInterval + 2*time.Second
	// abortTimeout is how long it then waits for the host to abort a takeover.
	abortTimeout = 3 * time.Second
	// releaseTimeout bounds the wait for the release of a lock. Without a quorum, that would take a minute.
	releaseTimeout = 2 * time.Second
)

// Config configures a Server.
type Config struct {
	Node Node
	// Agent is the name of the node, by which the status of all nodes identifies the host.
	Agent string
	// Relay connects the agents of the servers. It may be nil if there is only one server.
	Relay extension.StandbyRelay
	// Prefix precedes all of the host's keys in the ring.
	Prefix string
	// Stanza holds keys of hosting.New, such as mirror_memory and session_ttl.
	Stanza map[string]string
	// MaxConns limits the open connections, and likewise the writes that the host no longer waits for.
	MaxConns int
	Log      hclog.Logger
	// Clock times the locks. Nil means the machine's clock.
	Clock locking.Clock
	// Deadman, if not nil, runs while the host is active; see guard.go.
	Deadman Deadman
	// IsIndispensable, if not nil, reports whether the ring can grant no lock without this node. It must not block.
	IsIndispensable func() bool
	// ShortTTL, if not 0, is the TTL of the short lock. It needs a Deadman, and a session_ttl of at least backend.MinTTL.
	ShortTTL time.Duration
}

// A Server serves one host process at a time. It is safe for concurrent use.
type Server struct {
	cfg      Config
	listener net.Listener
	// ctx ends the connections. running tracks all goroutines, and leaving those that release the locks of a host.
	ctx              context.Context
	stop             context.CancelFunc
	running, leaving sync.WaitGroup
	// slots has an element for each connection that counts toward the limit.
	slots chan struct{}
	// abandoned counts the statements that are still running although their connections have ended.
	abandoned atomic.Int64
	// byKey maps each cancelKey to its connection.
	byKey sync.Map

	// mu also guards the state of the host and of its claims.
	mu sync.Mutex
	// host is nil until a process has sent a statement, and after it has ended.
	host *host
	// closing is set by Close, after which no host becomes active.
	closing bool
	// mistakes outlive their host, which may have exited because of them. They end when a host starts.
	mistakes problem.Set
}

// Serve accepts connections in the background until Close. It fails if the stanza is invalid.
func Serve(l net.Listener, cfg Config) (*Server, error) {
	s := &Server{cfg: cfg, listener: l, slots: make(chan struct{}, cfg.MaxConns)}
	trial := &host{s: s}
	if err := trial.openStore(); err != nil {
		return nil, err
	}
	trial.closeStore()
	s.ctx, s.stop = context.WithCancel(context.Background())
	if cfg.Relay != nil {
		cfg.Relay.AnswerStandbys(s.answerStandby)
	}
	s.running.Go(s.accept)
	return s, nil
}

func (s *Server) accept() {
	for s.ctx.Err() == nil {
		socket, err := s.listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			s.cfg.Log.Warn("failed to accept a connection", "error", err)
			sleep(s.ctx, acceptPause)
		default:
			s.running.Go(newConn(s, socket).serve)
		}
	}
}

// Close lets an active host step down, releases its locks and closes all connections. The node stays open.
func (s *Server) Close() {
	s.awaitStepDown()

	s.mu.Lock()
	s.retireHost()
	s.mu.Unlock()
	left := make(chan struct{})
	s.running.Go(func() {
		s.leaving.Wait()
		close(left)
	})
	await(s.ctx, left, releaseTimeout)

	s.stop()
	_ = s.listener.Close() // Nothing is buffered.
	s.running.Wait()
}

// awaitStepDown keeps the host from being active. One that merely lost its connections while it restores leases would
// seal itself. A host does not step down during its takeover, however long that takes, but aborts it after errDeposed.
func (s *Server) awaitStepDown() {
	s.mu.Lock()
	s.closing = true
	h := s.host
	var term *claim
	if h != nil {
		h.dismiss()
		term = h.term
	}
	s.mu.Unlock()
	if term == nil || !holds(awaitStepDown) {
		return
	}
	await(s.ctx, term.released, stepDownTimeout)
	h.aborted.Store(true)
	await(s.ctx, term.released, abortTimeout)
}

// join adds a connection to the host, unless another process is using the socket. starts is set if the connection's
// statement is the first of a process.
//
// A process in another PID namespace has the ID 0. Two of those are told apart only when the second one starts.
func (s *Server) join(c *conn, starts bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.host; h != nil && (starts || h.pid != c.pid) {
		if len(h.conns) > 0 && h.pid == c.pid && c.pid != 0 {
			return errors.New("this process has already opened a storage on this socket; remove ha_storage")
		}
		if len(h.conns) > 0 && holds(oneHost) {
			return fmt.Errorf("%s is using this socket; give each server an agent of its own, "+
				"and stop the server before operator migrate or diagnose", h.describe())
		}
		s.retireHost()
	}
	if s.host == nil {
		if s.closing {
			return fmt.Errorf("the agent is stopping: %w", context.Canceled)
		}
		h, err := newHost(s, c.pid, starts)
		if err != nil {
			return err
		}
		s.host = h
		if starts {
			s.mistakes.Clear()
		}
	}
	c.host = s.host
	c.host.conns[c] = true
	c.host.hungUp = false
	return nil
}

// isHost reports whether a process may be the host. See join for the ID 0.
func (s *Server) isHost(pid int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.host != nil && s.host.pid == pid
}

// leave removes a connection from its host. The driver says goodbye on every connection that it closes outside a
// transaction, even to cancel a request. If one has ended without that and none is left, the process is gone.
func (s *Server) leave(c *conn, hungUp bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := c.host
	if h == nil || !h.conns[c] {
		return
	}
	delete(h.conns, c)
	h.hungUp = h.hungUp || hungUp || !holds(needHangUp)
	if h.hungUp && (len(h.conns) == 0 || !holds(needLastConn)) && h == s.host {
		s.cfg.Log.Info("the server's process has ended", "pid", h.pid)
		s.retireHost()
	}
}

// retireHost releases the locks of the host, if there is one, and closes its store. The caller holds s.mu.
func (s *Server) retireHost() {
	h := s.host
	if h == nil {
		return
	}
	s.host = nil
	h.end()
	s.leaving.Add(1)
	s.running.Go(func() {
		defer s.leaving.Done()
		stop := context.AfterFunc(s.ctx, h.closeStore) // That cuts the releases short.
		defer stop()
		h.running.Wait()
		h.closeStore()
	})
}

// Status describes the host, and returns what an operator should know about it.
func (s *Server) Status() (status ringadmin.HostStatus, found []problem.Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status = ringadmin.HostStatus{Socket: s.listener.Addr().String(), Prefix: s.cfg.Prefix, State: ringadmin.HostAbsent}
	if h := s.host; h != nil {
		status.State, status.Product, status.PID, status.Connections = h.state(), h.product, h.pid, len(h.conns)
		found = slices.Concat(h.mirrorWarnings(), h.poolWarnings(), h.stanzaWarnings(), h.standbyWarnings(), h.plugins.warnings())
	}
	return status, append(found, s.mistakes.All()...)
}

// await waits until done is closed, for at most timeout, or until ctx ends.
func await(ctx context.Context, done <-chan struct{}, timeout time.Duration) {
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-done:
	case <-t.C:
	case <-ctx.Done():
	}
}

// sleep returns after d, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) { await(ctx, nil, d) }
