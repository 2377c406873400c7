package pgsocket

import (
	"context"
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// errDeposed ends in the text by which hosts recognize a lost lock. After other errors they may seal themselves.
var errDeposed = fmt.Errorf("this server does not hold the lock: %w", context.Canceled)

// errUnknownPast is errDeposed for a host that may have been active before the agent started.
var errUnknownPast = fmt.Errorf("the agent has restarted, and this server has not acquired the lock since; "+
	"restart a command or a server in recovery mode: %w", context.Canceled)

// errBacklog bounds the memory of abandoned writes, which the host's pool does not.
var errBacklog = errors.New("nothing was written, because too many writes whose clients gave up are still waiting for " +
	"the ring; try again later, and check chord-plugin status")

// write calls send if a write that began in term may still be made. The term is nil if the host had never been active
// here. The Store then protects the active server and the keyring.
func (h *host) write(ctx context.Context, term *claim, send func() error) error {
	if h.s.abandoned.Load() >= int64(h.s.cfg.MaxConns) && holds(limitBacklog) {
		return errBacklog
	}
	if term == nil && holds(unknownPast) {
		if err := h.checkNeverActive(ctx); err != nil {
			return err
		}
	}
	if !h.beginWrite(term) {
		return errDeposed
	}
	if term != nil {
		defer term.writes.Done()
	}
	return send()
}

// beginWrite reports whether term is current and, unless it is nil, adds a write to it.
func (h *host) beginWrite(term *claim) bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	switch {
	case term != h.term && holds(sameTerm):
		return false
	case term == nil:
		return true
	case term.held.Err() != nil && holds(termHeld):
		return false
	}
	term.used = true
	term.writes.Add(1)
	return true
}

// checkNeverActive returns an error if the host may hold a lock from before the agent's restart. It cannot if the
// storage is not initialized. The read also makes the Store protect a keyring that another server writes from now on.
func (h *host) checkNeverActive(ctx context.Context) error {
	h.s.mu.Lock()
	known := h.neverActive
	h.s.mu.Unlock()
	if known {
		return nil
	}
	keyring, err := h.store.Get(ctx, hostkeys.Keyring)
	if err != nil {
		return fmt.Errorf("%w; %w", errUnknownPast, err)
	}
	if keyring != nil {
		return errUnknownPast
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.neverActive = true
	return nil
}
