package hosting

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A standby of OpenBao 2.7 keeps all entities and groups in memory, and reads one again when the active server has
// changed it. If that read fails or takes two seconds, the standby grants the old rights until the next failover. But
// it loads everything anew once it has found no active server, so its storage reports the lock as free once.

const (
	// slowIdentityRead may have cost the standby its deadline, which covers more than one read.
	slowIdentityRead = time.Second
	// minReloadInterval limits the harm of reloads. Each fails the requests that the standby is forwarding.
	minReloadInterval = 10 * time.Second
)

// Reloads decides when a standby must load everything anew. It is safe for concurrent use.
type Reloads struct {
	mu sync.Mutex
	// hasIdentities is set once the standby has read identities since its last reload. One that cannot get that far
	// forwards all requests, and must not be disturbed.
	hasIdentities bool
	due           bool
	last          time.Time
}

// NoteRead records a standby's read of a key or folder that began at the given time. ctx is that of the read.
func (r *Reloads) NoteRead(ctx context.Context, key string, began time.Time, err error) {
	isIdentity := hostkeys.InIdentities(key)
	// Any other failure suggests that a read of identities has not even arrived, as when the host's pool is full.
	hasFailed := err != nil && !errors.Is(ctx.Err(), context.Canceled)
	if !isIdentity && !hasFailed {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || time.Since(began) > slowIdentityRead {
		r.due = r.due || r.hasIdentities
	}
	r.hasIdentities = r.hasIdentities || err == nil
}

// NoteFound records that a standby has found a key. If that is the next key of the keyring, the standby may have read an
// identity that it could not decrypt yet, because it handles the two changes at the same time.
func (r *Reloads) NoteFound(key string) {
	if !hostkeys.IsKeyringUpgrade(key) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = r.due || r.hasIdentities
}

// NoteOutage records that the standby may have tried to read while its storage was not running.
func (r *Reloads) NoteOutage() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = true
}

// Take reports whether the standby, which is asking for the lock's holder, must be told that there is none.
func (r *Reloads) Take() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.due || time.Since(r.last) < minReloadInterval {
		return false
	}
	r.due, r.hasIdentities, r.last = false, false, time.Now()
	return true
}
