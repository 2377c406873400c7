package hosting

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

// For each entity that it loads, a standby looks for the aliases of local auth methods, one read after the other. With
// a round trip each, it would answer nothing for minutes after a failover. Most namespaces have no such alias, so the standby's
// own mirror says that. If it later shows one, the standby may have missed it, and reloads.

// aliasCheckInterval is the time between two such looks at the mirror.
const aliasCheckInterval = time.Second

// emptyFolders holds the folders that a standby has been told are empty.
type emptyFolders struct {
	mu      sync.Mutex
	folders map[string]bool
	// watched is set while a goroutine checks them, which it does until none is left.
	watched bool
}

// AssumesMissing reports whether a standby that serves reads may take a key for missing without reading it.
func (s *Store) AssumesMissing(key string) bool {
	folder, ok := hostkeys.LocalAliasesOf(key)
	if !ok || s.mayBeActive() || !s.standby.reloads.isServing() {
		return false
	}
	m := s.mirror.Load()
	m.Start() // After a restart of the storage, the host may not have asked for the lock yet.
	view, asOf := m.Last()
	if mirror.Lag(asOf) >= mirror.MaxLag || !isEmptyIn(view, folder) {
		return false
	}
	empty := &s.standby.empty
	empty.mu.Lock()
	defer empty.mu.Unlock()
	if !empty.watched {
		empty.folders, empty.watched = map[string]bool{}, true
		s.spawn(s.watchEmptyFolders)
	}
	empty.folders[folder] = true
	return true
}

// isEmptyIn reports whether there is a view, and it has no key in a folder.
func isEmptyIn(view *mirror.View, folder string) bool {
	if view == nil {
		return false
	}
	r, err := view.List(Query(folder, "", 1))
	return err == nil && len(r.Items) == 0
}

func (s *Store) watchEmptyFolders(ctx context.Context) {
	check := time.NewTicker(aliasCheckInterval)
	defer check.Stop()
	for {
		select {
		case <-check.C:
		case <-ctx.Done():
			return
		}
		if !s.checkEmptyFolders() {
			return
		}
	}
}

// checkEmptyFolders asks for a reload if a folder no longer looks empty, and reports whether any is left to check.
func (s *Store) checkEmptyFolders() bool {
	empty := &s.standby.empty
	empty.mu.Lock()
	defer empty.mu.Unlock()
	view, _ := s.mirror.Load().Last()
	before := len(empty.folders)
	maps.DeleteFunc(empty.folders, func(folder string, _ bool) bool { return !isEmptyIn(view, folder) })
	if len(empty.folders) < before {
		s.standby.reloads.miss()
	}
	empty.watched = len(empty.folders) > 0 && s.standby.reloads.isServing()
	return empty.watched
}
