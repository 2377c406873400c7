package memory

import (
	"context"
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
)

var _ backend.FenceAdmin = (*Store)(nil)

// Fence rejects all further writes from former holders of the lock.
func (s *Store) Fence(ctx context.Context, f backend.Fence) error {
	if err := s.limits.CheckKey(f.Key); err != nil {
		return err
	}
	if err := s.limits.CheckFence(f.Key, f); err != nil {
		return err
	}
	if err := backend.CheckContext(ctx, f.Key); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(f.Key); err != nil {
		return err
	}
	if f.Token < s.fences[f.Key] {
		return s.checkFence(f.Key, f)
	}
	if !s.isHeldBy(f) {
		return backend.Errorf(backend.LockLost, f.Key, "token %d does not hold the lock; acquire it again", f.Token)
	}
	if _, known := s.fences[f.Key]; !known && len(s.fences) == backend.MaxFences {
		return backend.TooManyFences(f.Key)
	}
	s.fences[f.Key] = f.Token
	return nil
}

// Fences returns all fences, sorted by key.
func (s *Store) Fences(ctx context.Context) ([]backend.FenceInfo, error) {
	if err := backend.CheckContext(ctx, ""); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(""); err != nil {
		return nil, err
	}
	all := make([]backend.FenceInfo, 0, len(s.fences))
	for _, key := range slices.Sorted(maps.Keys(s.fences)) {
		all = append(all, backend.FenceInfo{Key: key, Token: s.fences[key], Held: s.isHeld(key)})
	}
	return all, nil
}

// DropFence removes the fence of a lock that nobody holds.
func (s *Store) DropFence(ctx context.Context, key string) (bool, error) {
	if err := s.limits.CheckKey(key); err != nil {
		return false, err
	}
	if err := backend.CheckContext(ctx, key); err != nil {
		return false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(key); err != nil {
		return false, err
	}
	if _, known := s.fences[key]; !known {
		return false, nil
	}
	if s.isHeld(key) {
		return false, backend.FenceInUse(key)
	}
	delete(s.fences, key)
	return true, nil
}

// isHeld reports whether a session holds key. The caller holds mu.
func (s *Store) isHeld(key string) bool {
	e := s.entries[key]
	return e != nil && e.Session != ""
}

// checkFence returns a Fenced error for key unless f is the raised fence of its lock, or holds that lock.
// The caller holds mu.
func (s *Store) checkFence(key string, f backend.Fence) error {
	newest := s.fences[f.Key]
	switch {
	case f.Token < newest:
		return backend.Errorf(backend.Fenced, key, "token %d of lock %q is outdated: a newer one, %d, is in force; stop writing", f.Token, f.Key, newest)
	case f.Token == newest, ringkeys.IsIdleFence(f.Key, f.Token, newest):
		return nil
	case !s.isHeldBy(f):
		return backend.Errorf(backend.Fenced, key, "token %d no longer holds lock %q; stop writing", f.Token, f.Key)
	}
	return nil
}

// supersede ends the raised fence of a lock that has just been acquired with the given token. No holder has had the token
// before it, so the new fence stays unraised. The caller holds mu for writing.
func (s *Store) supersede(lock string, token uint64) {
	if s.fences[lock] != 0 && !ringkeys.IsHostLock(lock) {
		s.fences[lock] = token - 1
	}
}

// isHeldBy reports whether the token of f holds its lock. The caller holds mu.
func (s *Store) isHeldBy(f backend.Fence) bool {
	return s.isHeld(f.Key) && s.entries[f.Key].LockToken == f.Token
}
