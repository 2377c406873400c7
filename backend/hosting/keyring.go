package hosting

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A host checks that there is no keyring, and then writes its own. If it is paused in between, or if two servers
// initialize the storage at once, it would replace the keys of a cluster. So a server that has never held a lock
// writes a key under core/ only while the stored keyring is the one that its host knows.

// A keyringState says what a host has learned about the keyring.
//
//	any            -> keyringMissing   the host is told that there is none
//	keyringUnread  -> keyringLoaded    the host reads it
//	keyringMissing -> keyringLoaded    the host reads the stored root key
type keyringState int

const (
	// keyringUnread: the host does not care, like operator migrate at its destination. See migration.go.
	keyringUnread keyringState = iota
	// keyringMissing: the host may be initializing the storage. A read that finds another server's keyring changes
	// nothing, because a health check can make it while the initialization goes on.
	keyringMissing
	// keyringLoaded: the host uses the keyring that it last read or wrote.
	keyringLoaded
)

// A keyringVersion is the hash of a keyring, or zero for none.
type keyringVersion [sha256.Size]byte

func versionOf(e *backend.Entry) keyringVersion {
	if e == nil {
		return keyringVersion{}
	}
	return sha256.Sum256(e.Value)
}

// A keyringGuard tracks which keyring a host knows. The zero value is ready to use.
type keyringGuard struct {
	// writing is held from the check of a write until its end.
	writing chanlock.Mutex

	mu    sync.Mutex
	state keyringState
	read  keyringVersion
	// own is empty until the host writes a keyring. It then has the versions before and after the last such write,
	// whose outcome may be unknown. They are kept apart from read, which a slow read can set back.
	own []keyringVersion
}

// servedEntry records the result of the host's Get.
func (g *keyringGuard) servedEntry(key string, e *backend.Entry) {
	if key != hostkeys.Keyring && key != hostkeys.StoredRootKey {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case key == hostkeys.StoredRootKey:
		if e != nil && g.state == keyringMissing {
			g.state = keyringLoaded
		}
	case e == nil:
		g.state, g.read = keyringMissing, keyringVersion{}
	case g.state != keyringMissing:
		g.state, g.read = keyringLoaded, versionOf(e)
	}
}

// servedListing records the result of the host's List. That is how Vault looks for the keyring.
func (g *keyringGuard) servedListing(q backend.ListQuery, r *backend.ListResult) {
	if q.Prefix == hostkeys.Core && q.After == "" && !r.More && !slices.Contains(r.Names(), hostkeys.Keyring) {
		g.servedEntry(hostkeys.Keyring, nil)
	}
}

// isAnothers reports whether the host has loaded a keyring, and has written none.
func (g *keyringGuard) isAnothers() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state == keyringLoaded && len(g.own) == 0
}

// isUnread reports whether the state is keyringUnread.
func (g *keyringGuard) isUnread() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state == keyringUnread
}

// admit reports whether the host knows the stored keyring. If so, it records a write that replaces the keyring.
func (g *keyringGuard) admit(stored *backend.Entry, op backend.TxnOp) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	version := versionOf(stored)
	if version != g.read && !slices.Contains(g.own, version) {
		return false
	}
	if op.Key == hostkeys.Keyring {
		g.own = []keyringVersion{version, versionOf(entryOf(op))}
	}
	return true
}

// dependsOnKeyring reports whether a write of a key must use sendIfKeyringKnown.
func (s *Store) dependsOnKeyring(key string) bool {
	if !strings.HasPrefix(key, hostkeys.Core) || s.mirror.Load() == nil || !s.capabilities.Has(backend.CanTransact) {
		return false
	}
	s.mu.Lock()
	fenced := s.fence != backend.Fence{}
	s.mu.Unlock()
	return !fenced && !s.keyring.isUnread()
}

// sendIfKeyringKnown sets or deletes a key, atomically with a check that the host knows the keyring.
func (s *Store) sendIfKeyringKnown(ctx context.Context, op backend.TxnOp) error {
	s.keyring.writing.Lock()
	defer s.keyring.writing.Unlock()
	stored, err := s.get(ctx, hostkeys.Keyring)
	if err != nil {
		return err
	}
	if !s.keyring.admit(stored, op) {
		return errKeyringReplaced(op.Key)
	}
	check := backend.TxnOp{Verb: backend.VerbCheckNotExists, Key: hostkeys.Keyring}
	if stored != nil {
		check = backend.TxnOp{Verb: backend.VerbCheckIndex, Key: hostkeys.Keyring, Index: stored.ModifyIndex}
	}
	_, err = s.txn(ctx, []backend.TxnOp{check, op})
	switch {
	case isFenced(err):
		return backend.Errorf(backend.Fenced, op.Key, "%w", err)
	case backend.CodeOf(err) == backend.Conflict:
		return errKeyringReplaced(op.Key)
	}
	return err
}

func errKeyringReplaced(key string) error {
	return backend.Errorf(backend.Conflict, key, "nothing was written, because the storage has a keyring that this server "+
		"has not loaded: it was initialized, rotated or restored elsewhere; restart this server, and unseal it")
}
