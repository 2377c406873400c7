package memory

import (
	"context"
	"maps"
	"slices"
	"uuid"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxSessions is the maximum number of live sessions.
const maxSessions = 100_000

// A session is a live session.
type session struct {
	backend.Session
	// keptAlive is set if a lock of this store owns the session, which then never expires.
	keptAlive bool
	// keys are the keys that the session holds.
	keys map[string]struct{}
	// expiry ends the session, or is nil.
	expiry *alarm
}

// CreateSession creates a session.
func (s *Store) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	if err := backend.CheckSession(opts); err != nil {
		return nil, err
	}
	if err := backend.CheckContext(ctx, ""); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	made, err := s.newSession(opts, false)
	if err != nil {
		return nil, err
	}
	return made.Clone(), nil
}

// newSession creates a session. The caller holds mu for writing.
func (s *Store) newSession(opts backend.SessionOptions, keptAlive bool) (*session, error) {
	if err := s.checkOpen(""); err != nil {
		return nil, err
	}
	if len(s.sessions) == maxSessions {
		return nil, backend.Errorf(backend.NotReady, "", "the limit of %d sessions is reached; destroy some", maxSessions)
	}
	if err := s.checkIndexes("", 1); err != nil {
		return nil, err
	}
	s.index++
	made := &session{Session: *backend.NewSession(opts), keptAlive: keptAlive, keys: map[string]struct{}{}}
	made.ID, made.CreateIndex = uuid.NewV4().String(), s.index
	s.sessions[made.ID] = made
	s.renew(made)
	return made, nil
}

// RenewSession restarts the session's TTL.
func (s *Store) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	if err := checkID(ctx, id); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(""); err != nil {
		return nil, err
	}
	found, err := s.liveSession("", id)
	if err != nil {
		return nil, err
	}
	s.renew(found)
	return found.Clone(), nil
}

// renew restarts a session's TTL. The caller holds mu for writing.
func (s *Store) renew(found *session) {
	s.cancel(found.expiry)
	found.expiry = nil
	if found.TTL > 0 && !found.keptAlive {
		found.expiry = s.after(found.TTL, func() { s.endSession(found.ID) })
	}
}

// liveSession returns the session with that ID, or a SessionInvalid error for key. The caller holds mu.
func (s *Store) liveSession(key, id string) (*session, error) {
	if found := s.sessions[id]; found != nil {
		return found, nil
	}
	return nil, backend.Errorf(backend.SessionInvalid, key, "the session %q has ended or never existed; create a new one", id)
}

// DestroySession ends the session.
func (s *Store) DestroySession(ctx context.Context, id string) error {
	if err := checkID(ctx, id); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(""); err != nil {
		return err
	}
	if found := s.sessions[id]; found != nil {
		if err := s.checkIndexes("", len(found.keys)); err != nil {
			return err
		}
		s.endSession(id)
	}
	return nil
}

// endSession ends a session, if it is live, and releases or deletes its keys. The caller holds mu for
// writing.
func (s *Store) endSession(id string) {
	found := s.sessions[id]
	if found == nil || s.checkIndexes("", len(found.keys)) != nil {
		return
	}
	delete(s.sessions, id)
	s.cancel(found.expiry)
	for _, key := range slices.Sorted(maps.Keys(found.keys)) {
		var free *backend.Entry
		if found.Behavior == backend.BehaviorRelease {
			free = new(*s.entries[key])
			free.Session, free.LockToken = "", 0
		}
		if found.LockDelay > 0 {
			s.cancel(s.delays[key])
			s.delays[key] = s.after(found.LockDelay, func() {
				delete(s.delays, key)
				s.waiters.wakeKey(key)
			})
		}
		s.install(key, free)
	}
	s.waiters.wakeKey(sessionKey(id))
}

// sessionKey returns the pseudo-key that is signaled when a session ends. It cannot collide with a real
// key.
func sessionKey(id string) string { return "\x00session/" + id }

// Session returns the live session with that ID, or nil.
func (s *Store) Session(ctx context.Context, id string) (*backend.Session, error) {
	if err := checkID(ctx, id); err != nil {
		return nil, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.checkOpen(""); err != nil {
		return nil, err
	}
	if found := s.sessions[id]; found != nil {
		return found.Clone(), nil
	}
	return nil, nil
}

// Sessions returns all live sessions, sorted by ID.
func (s *Store) Sessions(ctx context.Context) ([]*backend.Session, error) {
	if err := backend.CheckContext(ctx, ""); err != nil {
		return nil, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.checkOpen(""); err != nil {
		return nil, err
	}
	all := make([]*backend.Session, 0, len(s.sessions))
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		all = append(all, s.sessions[id].Clone())
	}
	return all, nil
}

// checkID returns an error if the session ID is invalid or ctx has ended.
func checkID(ctx context.Context, id string) error {
	if err := backend.CheckSessionID(id); err != nil {
		return err
	}
	return backend.CheckContext(ctx, "")
}
