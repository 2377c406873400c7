package backend

import (
	"context"

	"github.com/chord-plugin/chord-plugin/internal/base/grace"
)

// PopOr atomically reads and deletes key. It returns the value, or fallback if the key did not exist. Like Backend.Pop, it
// returns a value that it may have deleted together with UnknownOutcome.
func PopOr(ctx context.Context, b Backend, key string, fallback []byte) ([]byte, error) {
	e, err := b.Pop(ctx, key)
	switch {
	case e != nil:
		return e.Value, err
	case err != nil:
		return nil, err
	}
	return fallback, nil
}

// PopUnder atomically reads and deletes some key that begins with prefix, and returns nil if there is none. Unlike
// Backend.PopItem, it never takes a key that is held as a lock. Like Backend.Pop, it finishes a delete that it has begun
// although ctx ends, and returns an entry that it may have deleted together with UnknownOutcome.
//
// A single caller takes the keys in byte order, so name the jobs of a queue by their time. Rivals spread over the first
// keys, at most 1,000, and all keep returning to the very first. Concurrent calls with the same b and prefix share their
// listings, for which b sees the values of only one caller's context.
func PopUnder(ctx context.Context, b Backend, prefix string) (*Entry, error) {
	q, leave := queues.Join(target{b, prefix})
	defer func() { leave(q.relevantFor()) }()
	p := q.enter(b, prefix)
	defer q.exit()
	for {
		e, isEmpty, err := p.attempt(ctx)
		if isEmpty || e != nil || err != nil && (CodeOf(err) != Conflict || ctx.Err() != nil) {
			return e, WithContextError(ctx, err)
		}
	}
}

// A popper is one call of PopUnder.
type popper struct {
	store  Backend
	prefix string
	queue  *queue
	// listingsBefore counts the queue's listings that began before the call did.
	listingsBefore uint64
	// held has the keys that the call has found held as locks.
	held map[string]bool
}

// attempt tries to pop one key. It fails with Conflict if another caller is faster.
func (p *popper) attempt(ctx context.Context) (e *Entry, isEmpty bool, err error) {
	key, err := p.queue.claim(ctx, p)
	if err != nil || key == "" {
		return nil, err == nil, err
	}
	defer func() { p.queue.release(key, e != nil, CodeOf(err) == Conflict) }()
	e, err = p.store.Get(ctx, key, GetOptions{})
	switch {
	case err != nil:
		return nil, false, err
	case e == nil:
		return nil, false, Errorf(Conflict, key, "another caller has deleted the key; try again")
	case e.Session != "":
		p.held[key] = true
		return nil, false, nil
	}
	ctx, cancel := grace.Extend(ctx, grace.Pop)
	defer cancel()
	err = p.store.Delete(ctx, key, DeleteOptions{If: IfIndex(e.ModifyIndex)})
	if err != nil && CodeOf(err) != UnknownOutcome {
		return nil, false, err
	}
	return e, false, err
}
