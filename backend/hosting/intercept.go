package hosting

import (
	"context"
	"slices"
	"strings"
	"sync"
)

// maxInterceptors is the number of prefixes on which writes can be intercepted at the same time.
const maxInterceptors = 256

// InterceptWrites lets a reader at the active server act before the server changes what it has read. Until
// stop is called, each write of this store under prefix first calls before, with the write's context, and
// waits for it. Calls may be concurrent, and one may still be running when stop returns.
//
// It returns false, and intercepts nothing, if the prefix may change without such a call: the host does not
// hold the lock that it has registered, or one of its writes under prefix is in progress. It also returns
// false if 256 prefixes are intercepted already.
//
// The caller must still detect the writes that bypass the active server, a write that takes effect after it
// has failed with UnknownOutcome, and those of a successor that this host has not noticed yet.
//
// Deprecated: Read in a [Tx], whose view needs no protection from writes.
func (s *Store) InterceptWrites(prefix string, before func(context.Context)) (stop func(), ok bool) {
	return s.writes.intercept(prefix, before)
}

// writeTracker knows a store's writes in progress, and the readers that must act before a write. The zero
// value is ready to use.
type writeTracker struct {
	mu sync.Mutex
	// active is the lock that the host registered, or nil.
	active       *Lock
	inProgress   map[*[]string]struct{}
	interceptors []*interceptor
}

// An interceptor is a function that runs before each write under a prefix.
type interceptor struct {
	prefix string
	before func(context.Context)
}

// affects reports whether a write of one of the keys may change something under prefix. A key may itself be
// the prefix of a tree that is deleted.
func affects(keys []string, prefix string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, prefix) || strings.HasPrefix(prefix, key) })
}

// setActive records the lock that makes the host the active server.
func (w *writeTracker) setActive(l *Lock) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.active = l
}

// intercept implements Store.InterceptWrites.
func (w *writeTracker) intercept(prefix string, before func(context.Context)) (stop func(), ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.active == nil || !w.active.believedHeld() || len(w.interceptors) == maxInterceptors {
		return nil, false
	}
	for keys := range w.inProgress {
		if affects(*keys, prefix) {
			return nil, false
		}
	}
	in := &interceptor{prefix, before}
	w.interceptors = append(w.interceptors, in)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.interceptors = slices.DeleteFunc(w.interceptors, func(other *interceptor) bool { return other == in })
	}, true
}

// begin announces a write of the keys and runs the interceptors that it affects. The caller calls end when
// the backend has answered.
func (w *writeTracker) begin(ctx context.Context, keys ...string) (end func()) {
	var running sync.WaitGroup
	w.mu.Lock()
	if w.inProgress == nil {
		w.inProgress = map[*[]string]struct{}{}
	}
	w.inProgress[&keys] = struct{}{}
	for _, in := range w.interceptors {
		if affects(keys, in.prefix) {
			running.Go(func() { in.before(ctx) })
		}
	}
	w.mu.Unlock()
	running.Wait()
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.inProgress, &keys)
	}
}

// believedHeld reports whether the lock was acquired and has not been released or reported as lost.
func (l *Lock) believedHeld() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held != nil && !isLost(l.held)
}
