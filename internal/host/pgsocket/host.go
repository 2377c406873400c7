package pgsocket

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/activehost"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/locking"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// A host is one process of Vault or OpenBao.
type host struct {
	s      *Server
	store  *hosting.Store
	keeper *locking.Keeper
	keys   keyspace
	// longLock is the session of the last lock that the Store has acquired.
	longLock atomic.Pointer[lease]
	// pid is 0 if the process is in another PID namespace.
	pid int
	// ctx ends when the process is gone. running tracks its claims.
	ctx     context.Context
	end     context.CancelFunc
	running sync.WaitGroup
	// aborted is set when a stopping agent no longer waits for the host to step down.
	aborted atomic.Bool
	plugins pluginDetector
	// standby serves its reads while it is not active, and snapshots those of standbys while it is.
	standby   standby
	snapshots snapshots

	// s.mu guards the rest.

	// product is empty until a statement has named a table.
	product string
	// oldStanza is set if the host is Vault with storage "postgresql".
	oldStanza bool
	conns     map[*conn]bool
	// answering has the connections between beginAnswer and decide, which closes their channels.
	answering map[*conn]chan struct{}
	// hungUp is set if a connection has ended without a goodbye since the last one was added.
	hungUp bool
	// statements counts the statements that the host has sent.
	statements uint64
	// position is the last one that the host has got while it was not a standby.
	position uint64
	// hasLargerPool is set once the host has used and kept one connection while another was waiting for a lock.
	hasLargerPool bool
	// claims are indexed by the host's identities. term is the last one that has made it active, or nil.
	claims map[string]*claim
	term   *claim
	// neverActive is set if the host cannot have been active before its first statement here.
	neverActive bool
	// predatesAgent is set for a host that was running before the agent, until it first asks for the lock's holder.
	predatesAgent bool
	// logs has the folders of the write-ahead logs that the host has listed.
	logs map[string]bool
	// impaired is set once the host has sent an unknown statement that may write.
	impaired bool
	purpose  purpose
}

// newHost returns the state of a process. started is set if the process has just started.
func newHost(s *Server, pid int, started bool) (*host, error) {
	h := &host{
		s: s, pid: pid, neverActive: started, predatesAgent: !started,
		conns: map[*conn]bool{}, answering: map[*conn]chan struct{}{}, claims: map[string]*claim{},
		logs: map[string]bool{}, snapshots: snapshots{byID: map[uint64]snapshot{}},
	}
	if err := h.openStore(); err != nil {
		return nil, err
	}
	h.ctx, h.end = context.WithCancel(s.ctx)
	s.cfg.Log.Info("a server has connected", "pid", pid, "just_started", started)
	return h, nil
}

func (h *host) closeStore() {
	_ = h.store.Close() // Closing a storage cannot fail.
}

func (h *host) sessionLabel() []byte {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	return activehost.Label(h.s.cfg.Agent, h.product)
}

// describe names the process in messages. The caller holds s.mu.
func (h *host) describe() string {
	name := cmp.Or(h.product, "another server")
	if h.pid == 0 {
		return name
	}
	return fmt.Sprintf("%s (process %d)", name, h.pid)
}

// state returns the value for ringadmin.HostStatus.State. The caller holds s.mu.
func (h *host) state() string {
	if h.term != nil && h.term.held.Err() == nil {
		return ringadmin.HostActive
	}
	for _, c := range h.claims {
		// An impaired host does not ask the ring while another server is active.
		if c.awaitsActiveLock() && (c.queued || h.impaired) {
			return ringadmin.HostStandby
		}
	}
	return ringadmin.HostConnected
}

// markQueued records that the Store has asked the ring for the active server's lock.
func (h *host) markQueued() {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	for _, c := range h.claims {
		if c.state == requested {
			c.queued = true
		}
	}
}

const (
	mirrorDropped = "the agent has dropped its mirror, so each read of the server on postgres_socket asks the ring. " +
		"The scratch files have failed, and the agent's log says why. Free some space in postgres_mirror_dir, " +
		"or raise postgres_mirror_memory and restart the agent"
	mirrorUnsupported = "the agent has no mirror, so each read of the server on postgres_socket asks the ring. " +
		"The mirror needs the change feed, which a ring of more than 100 members lacks"
)

// mirrorWarnings returns what status says about the mirror.
func (h *host) mirrorWarnings() []problem.Problem {
	switch err := h.store.MirrorError(); {
	case err == nil:
		return nil
	case backend.CodeOf(err) == backend.Unsupported:
		return []problem.Problem{problem.MirrorUnsupported.New(mirrorUnsupported)}
	}
	return []problem.Problem{problem.MirrorDropped.New(mirrorDropped)}
}

// dismiss tells an active host to step down, and withdraws the requests of a standby. The caller holds s.mu.
func (h *host) dismiss() {
	for _, c := range h.claims {
		if c.state == granted {
			c.dismiss()
		} else {
			c.release()
		}
	}
}

// beginRead waits until the Store shows all writes that the host knows of. It fails the reads of an aborted host, except
// those under core/, without which it could not become a standby.
func (h *host) beginRead(key string) error {
	if holds(readAfterAnswer) {
		h.awaitAnswered()
	}
	if h.aborted.Load() && !strings.HasPrefix(key, hostkeys.Core) && holds(abortTakeover) {
		return errDeposed
	}
	return nil
}

// noteOutage precedes the host's question for the lock's holder. A standby of OpenBao may have missed changes while its
// agent was down.
func (h *host) noteOutage() {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if h.predatesAgent && h.product == hostsql.OpenBao && holds(reloadAfterRestart) {
		h.store.NoteOutage()
	}
	h.predatesAgent = false
}

// isStarved reports whether the host may be waiting for a free connection of its pool: all of them are in a transaction
// or wait for a lock, and it has sent nothing since the previous call. It updates seen for the next one. The caller's
// connection is one that waits for a lock.
func (h *host) isStarved(seen *uint64) bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if h.statements != *seen {
		*seen = h.statements
		h.hasLargerPool = h.hasLargerPool || len(h.conns) > 1
		return false
	}
	if len(h.conns) == 1 && h.hasLargerPool { // The host is idle, and hang-ups have closed its other connections.
		return false
	}
	for c := range h.conns {
		if !c.occupied.Load() {
			return false
		}
	}
	return true
}
