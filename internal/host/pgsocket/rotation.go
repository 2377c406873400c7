package pgsocket

import "github.com/chord-plugin/chord-plugin/internal/host/hostkeys"

// An engine that rotates its root password changes that in the other system first, and then stores it, without a
// transaction. Such a write must not be reverted. Its key has a name that any secret of kv version 1 can have too, and
// the table of mounts is encrypted. But an engine lists its write-ahead log in every term, and clients seldom do.

// noteListing records the write-ahead logs that the host has looked for.
func (h *host) noteListing(folder string) {
	if !hostkeys.IsWALFolder(folder) {
		return
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.logs[folder] = true
}

// mayRotatePassword reports whether a write of a key outside a transaction may record a new root password.
func (h *host) mayRotatePassword(key string) bool {
	folder, ok := hostkeys.WALOfRootCredential(key)
	if !ok {
		return false
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	return h.logs[folder] || !holds(tellSecretFromSetting)
}
