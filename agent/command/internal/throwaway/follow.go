package throwaway

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A server loads the entities, the groups, the names of the policies, the namespaces and its own keys only when it becomes
// active. So before each request, the storage copies those that have changed in the ring, and ends the server's term. The
// server then takes over from itself, and stays unsealed.

// isLoadedOnce reports whether a key is one of those.
func (s *Storage) isLoadedOnce(key string) bool {
	namespace, key := hostkeys.SplitNamespace(key)
	mount, inMount := hostkeys.SplitMount(key)
	switch {
	case !s.namespaces[namespace]:
		return false
	case mount != "":
		return hostkeys.HasIdentities(inMount)
	}
	return key == hostkeys.Keyring || key == hostkeys.StoredRootKey || hasAnyPrefix(key, []string{hostkeys.Policies, hostkeys.NamespaceTable})
}

// catchUp makes the server's next term begin with those keys as they are now, and ends the current one if it has others.
func (s *Storage) catchUp(ctx context.Context) error {
	s.following.Lock()
	defer s.following.Unlock()
	keys, cursor, err := s.changedKeys(ctx)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := s.copyIfChanged(ctx, key); err != nil {
			return err
		}
	}
	s.cursor = cursor
	if !s.outdated {
		return nil
	}
	if session := s.activeSession(ctx); session != "" {
		err = s.DestroySession(ctx, session)
	} else {
		err = ctx.Err()
	}
	s.outdated = err != nil
	return err
}

// activeSession returns the session of the server's lock, or "" if that is not known to be held.
func (s *Storage) activeSession(ctx context.Context) string {
	lock, _ := s.Store.Get(ctx, hostkeys.ActiveLock, backend.GetOptions{})
	if lock == nil {
		return ""
	}
	return lock.Session
}

// firstCursor returns a cursor for the changes from now on, or "" if the ring does not report them.
func (s *Storage) firstCursor(ctx context.Context) backend.Cursor {
	r, err := s.contents.Ring.Changes(ctx, backend.ChangesQuery{Prefix: s.contents.Prefix})
	if err != nil {
		return ""
	}
	return r.Cursor
}

// changedKeys returns the keys that are loaded once and may have changed, and the cursor for the next call.
func (s *Storage) changedKeys(ctx context.Context) ([]string, backend.Cursor, error) {
	keys := map[string]bool{}
	add := func(key string, _ *backend.Entry) error {
		if s.isLoadedOnce(key) {
			keys[key] = true
		}
		return nil
	}
	for cursor := s.cursor; cursor != ""; {
		r, err := s.contents.Ring.Changes(ctx, backend.ChangesQuery{Prefix: s.contents.Prefix, Cursor: cursor})
		if err != nil {
			break // The listing does without the feed, or reports what is wrong with the ring.
		}
		for _, key := range r.Keys {
			_ = add(strings.TrimPrefix(key, s.contents.Prefix), nil)
		}
		if cursor = r.Cursor; !r.More {
			return slices.Collect(maps.Keys(keys)), cursor, nil
		}
	}
	cursor := s.firstCursor(ctx)
	for key := range s.loaded {
		keys[key] = true
	}
	err := s.scanToday(ctx, add)
	return slices.Collect(maps.Keys(keys)), cursor, err
}

// copyIfChanged copies one of those keys from the ring, unless the storage has that version.
func (s *Storage) copyIfChanged(ctx context.Context, key string) error {
	e, err := s.contents.Ring.Get(ctx, s.contents.Prefix+key, backend.GetOptions{})
	if err != nil {
		return fmt.Errorf("read today's keys from the ring: %w", err)
	}
	var index uint64
	if e != nil {
		index = e.ModifyIndex
	}
	if index == s.loaded[key] {
		return nil
	}
	s.outdated = true
	namespace, inNamespace := hostkeys.SplitNamespace(key)
	switch {
	case hasAnyPrefix(inNamespace, liveFolders):
		err = s.refresh(ctx, key)
	case strings.HasPrefix(inNamespace, hostkeys.NamespaceTable):
		err = s.replaceNamespace(ctx, key, e)
	case e != nil && inNamespace == hostkeys.StoredRootKey:
		err = s.copyRekey(ctx, namespace, e)
	case e != nil:
		err = s.put(ctx, key, e.Value)
	case !strings.HasPrefix(inNamespace, hostkeys.Core): // A deleted namespace stays readable.
		err = s.Delete(ctx, key, backend.DeleteOptions{})
	}
	if err == nil {
		s.loaded[key] = index
	}
	return err
}

// copyRekey copies the new stored root key of a namespace, and what goes with it. A mere rotation rewrites the root key too,
// but encrypts it with a key that the server could no longer learn after some minutes.
func (s *Storage) copyRekey(ctx context.Context, namespace string, stored *backend.Entry) error {
	err := s.list(ctx, backend.ListQuery{Prefix: namespace + hostkeys.Core, Values: true}, func(key string, it backend.ListItem) error {
		if !hostkeys.FollowsRekey(strings.TrimPrefix(key, namespace)) {
			return nil
		}
		return s.put(ctx, key, it.Entry.Value)
	})
	if err != nil {
		return err
	}
	return s.put(ctx, namespace+hostkeys.StoredRootKey, stored.Value)
}

// replaceNamespace gives a namespace of the past today's entry, unless that is nil. As in AddPast, none comes or goes.
func (s *Storage) replaceNamespace(ctx context.Context, key string, today *backend.Entry) error {
	past, err := s.Store.Get(ctx, key, backend.GetOptions{})
	if past == nil || today == nil {
		return err
	}
	return s.put(ctx, key, today.Value)
}
