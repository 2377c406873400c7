package list

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// Hosts repeat the same listing often, and many do so at once. One waiting caller therefore runs the
// listing for all of them. That is linearizable because it starts after each of them has called. The
// members' answers are also cached, so that the next listing fetches only the changes.

const (
	// maxSharedLists bounds the number of tracked queries, and maxCachedBytes the size of their cached
	// answers. An unused query is forgotten after idleTimeout.
	maxSharedLists = 512
	maxCachedBytes = 64 << 20
	idleTimeout    = 10 * time.Second
)

type sharedLists struct {
	mu          sync.Mutex
	byQuery     map[backend.ListQuery]*sharedList
	cachedBytes int // bytes
}

type sharedList struct {
	busy   bool       // a listing is running
	next   *listBatch // the callers that wait for it to end, or nil
	cached *listing.Cache
	// repeated is set once the query has succeeded. Only repeated queries are cached.
	repeated bool
	idle     *time.Timer
}

// listBatch is a group of callers, one of which runs the listing for all.
type listBatch struct {
	turn    chan struct{} // picks the caller that runs it
	done    chan struct{} // closed when res is set
	res     *backend.ListResult
	waiting int
}

// share calls list, or waits for the result of another caller with the same query.
func (s *sharedLists) share(ctx context.Context, q backend.ListQuery, list func(kept *listing.Cache) (*backend.ListResult, *listing.Cache, error)) (*backend.ListResult, error) {
	s.mu.Lock()
	l := s.byQuery[q]
	if l == nil {
		if len(s.byQuery) >= maxSharedLists {
			s.mu.Unlock()
			res, _, err := list(nil)
			return res, err
		}
		if s.byQuery == nil {
			s.byQuery = map[backend.ListQuery]*sharedList{}
		}
		l = &sharedList{}
		l.idle = time.AfterFunc(idleTimeout, func() { s.forget(q, l) })
		s.byQuery[q] = l
	}
	if l.next == nil {
		l.next = &listBatch{turn: make(chan struct{}, 1), done: make(chan struct{})}
		if !l.busy {
			l.busy = true
			l.next.turn <- struct{}{}
		}
	}
	t := l.next
	t.waiting++
	s.mu.Unlock()

	select {
	case <-t.done:
		return cloneIfAllowed(ctx, t.res, q.Bytes)
	case <-t.turn:
	case <-ctx.Done():
		s.leave(l, t)
		res, _, err := list(nil) // returns the proper error for the ended context
		return res, err
	}
	s.mu.Lock()
	if l.next == t {
		l.next = nil // later callers need a listing that starts after they called
	}
	kept := l.cached
	s.setCached(l, nil)
	s.mu.Unlock()
	res, next, err := list(kept)

	s.mu.Lock()
	defer s.mu.Unlock()
	if t.waiting--; err != nil && t.waiting > 0 {
		t.turn <- struct{}{} // only this caller's context may have ended, so let another try
		return nil, err
	}
	l.idle.Reset(idleTimeout)
	if err != nil {
		s.startNext(l)
		return nil, err
	}
	if l.repeated {
		s.setCached(l, next)
	}
	l.repeated = true
	t.res = res
	close(t.done)
	s.startNext(l)
	if t.waiting == 0 && !q.Values {
		return res, nil // the result is not shared, so avoid copying a possibly long list
	}
	return cloneIfAllowed(ctx, res, q.Bytes)
}

// setCached replaces the cached answers for a query, unless that would exceed maxCachedBytes.
func (s *sharedLists) setCached(l *sharedList, k *listing.Cache) {
	if l.cached != nil {
		s.cachedBytes -= l.cached.Size
	}
	if l.cached = k; k == nil {
		return
	}
	if s.cachedBytes+k.Size > maxCachedBytes {
		l.cached = nil
		return
	}
	s.cachedBytes += k.Size
}

// leave removes a waiting caller from its batch.
func (s *sharedLists) leave(l *sharedList, t *listBatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.waiting--; t.waiting > 0 {
		return
	}
	if l.next == t {
		l.next = nil
	}
	select {
	case <-t.turn: // no caller is left to take it
		s.startNext(l)
	default:
	}
}

// startNext lets the next batch run, if there is one.
func (s *sharedLists) startNext(l *sharedList) {
	if l.busy = l.next != nil; l.busy {
		l.next.turn <- struct{}{}
	}
}

func (s *sharedLists) forget(q backend.ListQuery, l *sharedList) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.busy {
		l.idle.Reset(idleTimeout)
		return
	}
	s.setCached(l, nil)
	delete(s.byQuery, q)
}

// cloneIfAllowed returns a copy of res. A result has at least one item, and so can exceed maxBytes. The caller's meter
// may refuse such a result, which all callers of a batch would otherwise copy at once.
func cloneIfAllowed(ctx context.Context, res *backend.ListResult, maxBytes int) (*backend.ListResult, error) {
	if maxBytes > 0 && len(res.Items) == 1 && res.Size() > maxBytes {
		if err := admission.ChargeResult(ctx, res.Size()); err != nil {
			return nil, err
		}
	}
	return cloneResult(res), nil
}

// cloneResult returns a deep copy of res.
func cloneResult(res *backend.ListResult) *backend.ListResult {
	own := *res
	own.Items = slices.Clone(res.Items)
	for i := range own.Items {
		own.Items[i].Entry = own.Items[i].Entry.Clone()
	}
	return &own
}
