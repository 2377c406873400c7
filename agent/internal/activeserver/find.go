package activeserver

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// MaxSearched bounds the sessions that Find searches for a lock, and also the locks that the names of keys make it read.
const MaxSearched = 32

// Terms has the sessions of active servers, by the keys of their locks.
type Terms map[string]string

// Locks returns the keys of the locks, in order.
func (t Terms) Locks() []string { return slices.Sorted(maps.Keys(t)) }

// End makes the servers step down. Whichever becomes active next reads all keys again.
func (t Terms) End(ctx context.Context, agent *httpapi.Client) (err error) {
	for _, session := range t {
		err = errors.Join(err, agent.DestroySession(ctx, session))
	}
	return err
}

// Find returns the terms of the servers that a change affects. It lists no keys, and makes no request for single keys that
// cannot be a server's. complete is false if the ring was unavailable. What the token may not read, or the agent does not
// support, counts as not held. So do the locks of a closed ring, in which a restore must still work.
func Find(ctx context.Context, agent *httpapi.Client, c Change) (_ Terms, complete bool) {
	s := &search{agent: agent, change: c, terms: Terms{}}
	clusters := slices.Compact(slices.Sorted(slices.Values(c.clusters)))
	for _, prefix := range clusters[:min(len(clusters), MaxSearched)] {
		s.readLock(ctx, prefix)
	}
	if c.isOpen || len(clusters) > MaxSearched {
		s.searchAll(ctx)
	}
	s.requests.Wait()
	return s.terms, !s.unavailable
}

// A search collects the results of the concurrent requests of Find.
type search struct {
	agent    *httpapi.Client
	change   Change
	requests sync.WaitGroup

	mu          sync.Mutex
	terms       Terms
	unavailable bool
}

// searchAll looks for clusters with any prefix.
func (s *search) searchAll(ctx context.Context) {
	// The usual prefixes and those of the sockets need no access to sessions, and work with any number of them.
	s.readLock(ctx, "")
	s.readLock(ctx, hostkeys.ConsulPrefix)
	s.requests.Go(func() {
		status, err := s.agent.Status(ctx)
		if err == nil && status.HostClusters != nil { // The other requests tell whether the ring is available.
			for _, cluster := range *status.HostClusters {
				s.readLock(ctx, cluster.Prefix)
			}
		}
	})
	sessions, err := s.agent.Sessions(ctx)
	s.noteError(err)
	for _, session := range likeliestHolders(sessions) {
		s.requests.Go(func() { s.readSession(ctx, session.ID) })
	}
}

// likeliestHolders returns up to MaxSearched sessions, beginning with Vault's.
func likeliestHolders(sessions []*backend.Session) []*backend.Session {
	rank := func(s *backend.Session) int {
		if s.Name == hostkeys.ConsulSessionName {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(sessions, func(a, b *backend.Session) int { return cmp.Compare(rank(a), rank(b)) })
	return sessions[:min(len(sessions), MaxSearched)]
}

// readLock starts to read the lock of the cluster with a prefix.
func (s *search) readLock(ctx context.Context, prefix string) {
	key := prefix + hostkeys.ActiveLock
	if !s.change.affects(key) {
		return
	}
	s.requests.Go(func() {
		entry, err := s.agent.Get(ctx, key, backend.GetOptions{})
		s.noteError(err)
		if entry != nil && entry.Session != "" {
			s.noteTerm(key, entry.Session)
		}
	})
}

func (s *search) readSession(ctx context.Context, id string) {
	held, err := s.agent.Locks(ctx, id)
	if err != nil {
		s.noteError(err)
		return
	}
	for _, item := range held.Items {
		if ringkeys.IsHostLock(item.Name) && s.change.affects(item.Name) {
			s.noteTerm(item.Name, id)
		}
	}
}

func (s *search) noteTerm(lock, session string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.terms[lock] = session
}

func (s *search) noteError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if code := backend.CodeOf(err); code == backend.NoQuorum || code == backend.NotReady && !backup.IsClosed(err) {
		s.unavailable = true
	}
}
