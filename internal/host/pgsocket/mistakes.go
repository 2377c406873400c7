package pgsocket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// What the host's configuration or version gets wrong.
var (
	unknownStatement = problem.ServerUnknownStatement.New("the server on postgres_socket has sent an unknown statement, " +
		"which the agent's log shows. It becomes active only if no other server does. Remove table and ha_table from " +
		"its storage stanza and restart it, or upgrade the agent if the server is newer")
	unknownQuery = problem.ServerUnknownQuery.New("the server on postgres_socket has sent an unknown query, which the agent's " +
		"log shows. The query fails, and so does whatever depends on it. Upgrade the agent if the server is newer, or remove " +
		"table and ha_table from its storage stanza")
	withoutHA = problem.ServerWithoutHA.New("the server on postgres_socket runs without the lock. " +
		`Set ha_enabled = "true" in its storage stanza, even if it is the only server, and restart it`)
	oldStanza = problem.ServerOldStanza.New(`Vault uses storage "postgresql", on which a client that times out can cause a ` +
		`failover. Change the storage type to "cockroachdb", keep only connection_url and ha_enabled, and restart the server. ` +
		"The servers can change one at a time")
	usedDestination = problem.MigrationRefused.New("%v", hostkeys.ErrUsedDestination)
)

var (
	errUnknownStatement = errors.New("chord-plugin does not know this statement; remove table and ha_table from the " +
		"storage stanza, or upgrade the agent if this server is newer")
	errNotADatabase = errors.New("this is chord-plugin, not a database: the socket serves only the storage of Vault " +
		"and OpenBao; use chord-plugin status and chord-plugin kv instead")
	// errWithoutHA also reaches a holder whose agent restarts during its takeover, which must not seal itself.
	errWithoutHA = fmt.Errorf(`a server needs the lock to unseal; set ha_enabled = "true" in the storage stanza, `+
		"even for a single server, and restart it: %w", context.Canceled)
)

// maxLoggedStatement is the number of characters of an unknown statement that are logged.
const maxLoggedStatement = 600

// The agent checks every destinationPoll whether the cause of a refused migration is gone.
const destinationPoll, destinationTimeout = time.Second, 5 * time.Second

// report adds a mistake to status.
func (s *Server) report(p problem.Problem) { s.mistakes.Put(p.Kind.Name, p) }

// stanzaWarnings returns what status says about the host's storage type. The caller holds s.mu.
func (h *host) stanzaWarnings() []problem.Problem {
	if h.oldStanza && h.purpose == clustered {
		return []problem.Problem{oldStanza}
	}
	return nil
}

// refuseQuery handles a statement that is not in the table, and only reads. A new release may send one after each write,
// and work although it fails. So the host keeps its role, and only the first such query is logged.
func (h *host) refuseQuery(sql string) error {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if !h.s.mistakes.Has(unknownQuery.Kind.Name) {
		h.s.cfg.Log.Warn("unknown query", "statement", fmt.Sprintf("%.*s", maxLoggedStatement, sql))
		h.s.report(unknownQuery)
	}
	return errUnknownStatement
}

// refuseStatement handles any other statement that is not in the table. The host may be unable to work, so it steps down
// once, and from then on lets the others go first; see standBack.
func (h *host) refuseStatement(sql string) error {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if !h.impaired {
		h.s.cfg.Log.Error("unknown statement", "statement", fmt.Sprintf("%.*s", maxLoggedStatement, sql))
		h.s.report(unknownStatement)
		h.impaired = true
		h.dismiss()
	}
	return errUnknownStatement
}

// Without ha_enabled, a server takes no lock. It would report itself active beside the real one, and honor revoked
// tokens from its cache. No statement reveals that setting, but the keys that a host without the lock reads and writes
// show what it is doing.

// A purpose is what is known about why a host uses the storage.
type purpose int

const (
	unknownPurpose purpose = iota
	// clustered: the host has sent a statement that only a server with ha_enabled sends.
	clustered
	// migrating: the host is operator migrate.
	migrating
	// autoUnsealing: the host has initialized the storage, and unseals before it returns the root token and the recovery
	// keys. They would be lost if that failed.
	autoUnsealing
)

// markClustered records a statement that shows ha_enabled. The caller holds s.mu.
func (h *host) markClustered() {
	h.purpose = clustered
	h.s.mistakes.Put(withoutHA.Kind.Name)
}

// noteWrite records what a write reveals about the host's purpose.
func (h *host) noteWrite(key string) {
	if key != hostkeys.Migration && key != hostkeys.RecoveryConfig {
		return
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	switch {
	case key == hostkeys.Migration:
		h.purpose = migrating
	case h.purpose == unknownPurpose:
		h.purpose = autoUnsealing
	}
}

// checkUnseal refuses the read of an existing key with which a server without ha_enabled begins to serve requests.
func (h *host) checkUnseal(key string) error {
	if key != hostkeys.WrappingKey || !holds(unsealWithLock) {
		return nil
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if h.purpose == clustered || h.purpose == migrating {
		return nil
	}
	h.s.report(withoutHA)
	if h.purpose == autoUnsealing {
		return nil
	}
	return errWithoutHA
}

// explainWrite returns the error of a write. Beside an active server, the unseal of a Vault without ha_enabled fails
// before it gets to checkUnseal.
func (h *host) explainWrite(key string, err error) error {
	if key == hostkeys.FeatureFlags && backend.CodeOf(err) == backend.Fenced {
		return cmp.Or(h.checkUnseal(hostkeys.WrappingKey), err)
	}
	if errors.Is(err, hostkeys.ErrUsedDestination) { // The command may report only that it was canceled.
		h.s.reportUsedDestination()
	}
	return err
}

// reportUsedDestination reports a refused migration until the keys have been deleted, or a server has put them to use.
func (s *Server) reportUsedDestination() {
	source := usedDestination.Kind.Name
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mistakes.Has(source) {
		return
	}
	s.report(usedDestination)
	s.running.Go(func() {
		for s.ctx.Err() == nil && s.mistakes.Has(source) {
			sleep(s.ctx, destinationPoll)
			if s.isDestinationSettled() {
				s.mistakes.Put(source)
			}
		}
	})
}

// isDestinationSettled reports whether the ring is known to have an active server, or no keys of a server.
func (s *Server) isDestinationSettled() bool {
	ctx, cancel := context.WithTimeout(s.ctx, destinationTimeout)
	defer cancel()
	keys := newKeyspace(s.cfg.Node, s.cfg.Prefix)
	defer keys.close()
	lock, _ := keys.Get(ctx, hostkeys.ActiveLock, backend.GetOptions{})
	if lock != nil && lock.Session != "" {
		return true
	}
	used, err := hostkeys.HasServerData(ctx, keys.List)
	return err == nil && !used
}
