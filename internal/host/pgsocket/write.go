package pgsocket

import (
	"context"
	"errors"
	"fmt"
	"time"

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

const (
	// backlogPause is how often an essential write checks whether the backlog has room for it.
	backlogPause = 50 * time.Millisecond
	// maxDelayedFailures leaves the host a connection for the renewal through which it is told.
	maxDelayedFailures = 16
)

// write calls send if a write that began in term may still be made. The term is nil if the host had never been active
// here. The Store then protects the active server and the keyring. See hostkeys.IsEssential for essential.
func (h *host) write(ctx context.Context, term *claim, essential bool, send func() error) error {
	for h.s.abandoned.Load() >= int64(h.s.cfg.MaxConns) && holds(limitBacklog) {
		if term != nil && term.held.Err() != nil {
			break // The write fails below.
		}
		if term == nil || !essential || ctx.Err() != nil || !holds(awaitBacklog) {
			return errBacklog
		}
		sleep(ctx, backlogPause)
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

// delayFailure holds back the error of a put of a token that has failed with its term, until the host has been told to
// step down. It would otherwise answer a second attempt to revoke the token with success. The claim may be nil.
func (c *claim) delayFailure(ctx context.Context, key string, err error) {
	if c == nil || !hostkeys.IsToken(key) || !errors.Is(err, context.Canceled) || !holds(tellBeforeFailure) {
		return
	}
	defer c.delayed.Add(-1)
	if c.delayed.Add(1) <= maxDelayedFailures {
		await(ctx, c.told.Done(), renewInterval+tellTimeout)
	}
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
