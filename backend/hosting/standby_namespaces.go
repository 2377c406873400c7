package hosting

import (
	"context"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// OpenBao gives the key of a namespace with its own seal only to standbys that serve reads. Without them, the active
// server warns once of such a namespace, when it takes over or when it creates one.

// mayWarnOfNamespaces reports whether a failover would seal such namespaces, and the log does not say so yet.
func (s *Store) mayWarnOfNamespaces() bool {
	return s.standby.obstacle != nil && s.term.Load() != nil && !s.standby.warned.Load()
}

// WarnOfNamespace logs a warning if a key is the keyring of a namespace that a failover would seal.
func (s *Store) WarnOfNamespace(key string) {
	if !s.mayWarnOfNamespaces() || !hostkeys.IsNamespaceKeyring(key) || s.standby.warned.Swap(true) {
		return
	}
	s.log.Warn("every failover will seal the namespaces that have their own seal: standby servers serve no reads, because "+
		s.standby.obstacle.Error(), "key", key)
}

// warnOfStoredNamespaces looks for such a namespace. If a read fails, the next takeover looks again.
func (s *Store) warnOfStoredNamespaces(ctx context.Context) {
	if !s.mayWarnOfNamespaces() {
		return
	}
	folders, _ := s.List(ctx, hostkeys.Namespaces, "", 0)
	for _, folder := range folders {
		key := hostkeys.Namespaces + folder + hostkeys.Keyring
		e, err := s.Get(ctx, key)
		if err != nil {
			return
		}
		if e != nil {
			s.WarnOfNamespace(key)
			return
		}
	}
}
