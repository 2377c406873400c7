package hosting

import (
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

const (
	// slowIdentityRead may have cost the standby its deadline, which covers more than one read.
	slowIdentityRead = time.Second
	// servingValueTimeout is how long a standby that serves reads may go on without an answer about the lock. It asks every 2.5 s.
	servingValueTimeout = 2 * time.Second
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
	last    time.Time
}

// NoteStandbyRead records a standby's read of a key or folder that began at the given time. ctx is that of the read.
func (s *Store) NoteStandbyRead(ctx context.Context, key string, began time.Time, err error) {
	switch backend.CodeOf(err) {
	case backend.TxnConflict, backend.Invalid, backend.TooLarge, backend.TxnDone: // Any client can cause these.
		return
	}
	r, isIdentity := &s.standby.reloads, hostkeys.InIdentities(key)
	switch {
	case err != nil && !errors.Is(ctx.Err(), context.Canceled):
		r.miss() // A read of identities may not even have arrived, as when the host's pool is full.
	case !isIdentity:
	case err != nil:
		r.miss()
	default:
		r.noteIdentities(strings.HasSuffix(key, separator), time.Since(began))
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

// miss records that the standby may have missed a change.
func (r *reloads) miss() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = r.serving
}

// mustReload reports whether the standby, which is asking for the lock's holder, must be told that there is none.
func (s *Store) mustReload() bool {
	r := &s.standby.reloads
	r.mu.Lock()
	defer r.mu.Unlock()
	r.loading = false
	if !r.due || time.Since(r.last) < minReloadInterval {
		return false
	}
	r.due, r.serving, r.last = false, false, time.Now()
	s.log.Info("the standby server may have missed a change, so it is made to reload its state")
	return true
}
