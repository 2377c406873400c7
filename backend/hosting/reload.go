package hosting

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A standby of OpenBao 2.7 keeps all entities and groups in memory, and reads one again when the active server has
// changed it. If that read fails or takes two seconds, the standby grants the old rights until the next failover. It also
// goes on serving from its caches while it is cut off. But it stops once it has found no active server, and loads everything
// anew when there is one again. So Lock.Value reports the lock as free once.
//
// A standby that reconnects to a dead machine does not ask for the lock for 20 s. A failure may be the first sign of such a
// death, so the reload waits until a later read has succeeded, or the holder has outlived its session's TTL. That TTL counts from
// the first failure, because further ones must not postpone the reload without end.

const (
	// slowIdentityRead may have cost the standby its deadline, which covers more than one read.
	slowIdentityRead = time.Second
	// expiryMargin is how long after its TTL a dead holder may still have the lock.
	expiryMargin = 2 * time.Second
	// minReloadInterval limits the harm of reloads. Each fails the requests that the standby is forwarding.
	minReloadInterval = 10 * time.Second
)

// reloads decides when a standby must load everything anew. It is safe for concurrent use.
type reloads struct {
	mu sync.Mutex
	// serving is set once the standby has read identities since its last reload. One that cannot get that far forwards all
	// requests, and must not be disturbed.
	serving bool
	// loading is set from a listing of identities until the standby asks for the lock's holder, which it cannot during a load.
	// A load has no deadline, and another one would be no faster.
	loading bool
	due     bool
	// failedAt is when the first failure since the last successful read was noted, or zero. firstFailedAt is the same
	// since the last reload.
	failedAt, firstFailedAt time.Time
	// holder is the value of the lock that the standby has last been told, and last is the time of the last reload.
	holder string
	last   time.Time
}

// NoteStandbyRead records a standby's read of a key or folder that began at the given time. ctx is that of the read.
func (s *Store) NoteStandbyRead(ctx context.Context, key string, began time.Time, err error) {
	switch backend.CodeOf(err) {
	case backend.TxnConflict, backend.Invalid, backend.TooLarge, backend.TxnDone: // Any client can cause these.
		return
	}
	r, isIdentity := &s.standby.reloads, hostkeys.InIdentities(key)
	switch {
	case err == nil:
		r.noteSuccess(began)
		isListing := strings.HasSuffix(key, separator)
		if isIdentity {
			r.noteIdentities(isListing, time.Since(began))
		}
		if isIdentity && isListing {
			s.standby.identities.noteListed(key)
		}
	case isIdentity, !errors.Is(ctx.Err(), context.Canceled):
		r.fail() // After any failure, a read of identities may not even have arrived, as when the host's pool is full.
	}
}

func (r *reloads) noteSuccess(began time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !began.Before(r.failedAt) {
		r.failedAt = time.Time{}
	}
}

// noteIdentities records a successful read of identities. Only a load lists them.
func (r *reloads) noteIdentities(isListing bool, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.loading = r.loading || isListing
	r.due = r.due || r.serving && !r.loading && took > slowIdentityRead
	r.serving = true
}

// NoteOutage records that the host may be a standby that serves reads, and has tried to while its storage was not running.
func (s *Store) NoteOutage() {
	s.standby.reloads.setServing(true)
	s.standby.reloads.miss()
}

// NoteMissedChange records that a standby has given up while it was reading identities.
func (s *Store) NoteMissedChange() { s.standby.reloads.miss() }

// noteFound records that the host has found a key. A standby handles a rotation of the keyring beside other changes, so it may
// have read an identity that it could not decrypt yet.
func (r *reloads) noteFound(key string) {
	if hostkeys.IsKeyringUpgrade(key) {
		r.miss()
	}
}

func (r *reloads) setServing(serving bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.serving, r.due = serving, r.due && serving
}

func (r *reloads) isServing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.serving
}

func (r *reloads) isLoading() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.loading
}

// miss records that the standby may have missed a change.
func (r *reloads) miss() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = r.serving
}

// fail is miss for a read that has not been answered.
func (r *reloads) fail() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = r.serving
	if r.due && r.failedAt.IsZero() {
		r.failedAt = time.Now()
		r.firstFailedAt = cmp.Or(r.firstFailedAt, r.failedAt)
	}
}

// noteReload records that the standby is about to load everything anew. The caller holds r.mu.
func (r *reloads) noteReload() {
	r.due, r.serving, r.failedAt, r.firstFailedAt = false, false, time.Time{}, time.Time{}
}

// mustReload takes the answer to the standby's question for the lock's holder, and reports whether to say that there is none.
func (s *Store) mustReload(held bool, holder string, err error) bool {
	r := &s.standby.reloads
	if err != nil {
		r.fail()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.loading = false
	if err == nil {
		if !held || r.holder != "" && holder != r.holder { // The standby reloads by itself.
			r.noteReload()
		}
		r.holder = holder
	}
	mayBeDead := !r.failedAt.IsZero() && time.Since(r.firstFailedAt) < s.stanza.sessionTTL+expiryMargin
	if !r.due || mayBeDead && holds(postponeReload) || time.Since(r.last) < minReloadInterval {
		return false
	}
	r.noteReload()
	r.last = time.Now()
	s.log.Info("the standby server may have missed a change, so it is made to reload its state")
	return true
}
