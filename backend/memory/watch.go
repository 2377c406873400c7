package memory

import (
	"context"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxWaiters is the maximum number of calls that may wait at once.
const maxWaiters = 100_000

// Watch waits for a change; see backend.Watcher.
func (s *Store) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	if err := s.limits.CheckWatch(q); err != nil {
		return 0, err
	}
	for {
		if err := backend.CheckContext(ctx, q.Key); err != nil {
			return 0, err
		}
		index, w, err := s.poll(q)
		if err != nil || index != q.After {
			return index, err
		}
		s.wait(ctx, w)
		if ctx.Err() == context.DeadlineExceeded {
			return q.After, nil
		}
	}
}

// poll returns the current index for q. If that equals q.After, it also registers a waiter for the next
// change.
func (s *Store) poll(q backend.WatchQuery) (uint64, *waiter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(q.Key); err != nil {
		return 0, nil, err
	}
	index := max(noIndex, s.forgotten)
	if q.Key != "" {
		if e := s.entries[q.Key]; e != nil {
			index = e.ModifyIndex
		} else {
			index = max(index, s.deleted[q.Key])
		}
	} else {
		for key := range s.keys.under(q.Prefix) {
			index = max(index, s.entries[key].ModifyIndex)
		}
		for key := range s.deletedKeys.under(q.Prefix) {
			index = max(index, s.deleted[key])
		}
	}
	if index != q.After {
		return index, nil, nil
	}
	var w *waiter
	var err error
	if q.Key != "" {
		w, err = s.waiters.forKeys(q.Key)
	} else {
		w, err = s.waiters.forPrefix(q.Prefix)
	}
	return index, w, err
}

// wait waits until w is woken, ctx ends or the store is closed.
func (s *Store) wait(ctx context.Context, w *waiter) {
	select {
	case <-w.woken:
		return
	case <-ctx.Done():
	case <-s.done:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters.wakeOne(w, s.log.end())
}

// A waiter is a call that waits for a change. It is woken once.
type waiter struct {
	woken chan struct{}
	keys  []string
	// position is, for a prefix, the end of the change log just before the waiter was woken.
	position uint64
	// removed means that the waiter is no longer registered.
	removed bool
}

// waiters is the set of waiting calls. The store's mu guards it.
type waiters struct {
	keys     map[string]map[*waiter]struct{}
	prefixes map[*waiter]string
	count    int
}

// forKeys returns a waiter for a change of one of keys.
func (ws *waiters) forKeys(keys ...string) (*waiter, error) {
	w, err := ws.add(keys)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if ws.keys[key] == nil {
			ws.keys[key] = map[*waiter]struct{}{}
		}
		ws.keys[key][w] = struct{}{}
	}
	return w, nil
}

// forPrefix returns a waiter for a change of any key that begins with prefix.
func (ws *waiters) forPrefix(prefix string) (*waiter, error) {
	w, err := ws.add(nil)
	if err != nil {
		return nil, err
	}
	ws.prefixes[w] = prefix
	return w, nil
}

func (ws *waiters) add(keys []string) (*waiter, error) {
	if ws.count == maxWaiters {
		return nil, backend.Errorf(backend.NotReady, "", "the limit of %d calls waiting for changes is reached; try again later", maxWaiters)
	}
	ws.count++
	return &waiter{woken: make(chan struct{}), keys: keys}, nil
}

// remove unregisters w if it is still registered.
func (ws *waiters) remove(w *waiter) {
	if w.removed {
		return
	}
	w.removed = true
	ws.count--
	delete(ws.prefixes, w)
	for _, key := range w.keys {
		delete(ws.keys[key], w)
		if len(ws.keys[key]) == 0 {
			delete(ws.keys, key)
		}
	}
}

// wake wakes every waiter for key, whose change has the given position in the change log.
func (ws *waiters) wake(key string, position uint64) {
	ws.wakeKey(key)
	for w, prefix := range ws.prefixes {
		if strings.HasPrefix(key, prefix) {
			ws.wakeOne(w, position)
		}
	}
}

// wakeKey wakes the waiters for exactly key, and none that waits for a prefix.
func (ws *waiters) wakeKey(key string) {
	for w := range ws.keys[key] {
		ws.wakeOne(w, 0)
	}
}

// wakeOne wakes w if it is still registered.
func (ws *waiters) wakeOne(w *waiter, position uint64) {
	if !w.removed {
		ws.remove(w)
		w.position = position
		close(w.woken)
	}
}

var _ backend.Ordered = (*Store)(nil)

// Ordered implements backend.Ordered: one counter numbers all changes.
func (s *Store) Ordered() bool { return true }
