// Package popping implements Pop and PopItem on the caller's side of a connection, for nodes and clients alike.
//
// A value that is deleted and sent back in one request is lost with the answer. A pop therefore reads the value first,
// and then deletes exactly that version.
package popping

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/grace"
)

// tries is how often Key tries to delete the version that it has read, before it pops unconditionally.
const tries = 3

// Keys is what Key needs of a store.
type Keys interface {
	Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error)
	Delete(ctx context.Context, key string, opts backend.DeleteOptions) error
}

// Key implements backend.Backend.Pop. If other writers intervene repeatedly, it resorts to anyVersion, which pops the key
// in one request.
func Key(ctx context.Context, store Keys, key string, anyVersion func(context.Context) (*backend.Entry, error)) (*backend.Entry, error) {
	for range tries {
		e, err := store.Get(ctx, key, backend.GetOptions{})
		if err != nil || e == nil {
			return nil, err
		}
		e, err = finish(ctx, func(ctx context.Context) (*backend.Entry, error) {
			return e, store.Delete(ctx, key, backend.DeleteOptions{If: backend.IfIndex(e.ModifyIndex)})
		})
		if backend.CodeOf(err) != backend.Conflict {
			return e, err
		}
	}
	return finish(ctx, anyVersion)
}

// finish lets a delete outlast ctx, and returns its entry unless the key is known to remain.
func finish(ctx context.Context, remove func(context.Context) (*backend.Entry, error)) (*backend.Entry, error) {
	lasting, cancel := grace.Extend(ctx, grace.Pop)
	defer cancel()
	e, err := remove(lasting)
	if err != nil && backend.CodeOf(err) != backend.UnknownOutcome {
		e = nil
	}
	return e, backend.WithContextError(ctx, err)
}

// listed is how many keys Any lists at a time, so that a caller that loses the race for the first can try another.
const listed = 16

// Any implements backend.Backend.PopItem with the List and Pop of store.
func Any(ctx context.Context, store backend.Backend) (*backend.Entry, error) {
	for {
		page, err := store.List(ctx, backend.ListQuery{Limit: listed})
		if err != nil || len(page.Items) == 0 {
			return nil, err
		}
		for _, item := range page.Items {
			e, err := store.Pop(ctx, item.Name)
			if err != nil || e != nil {
				return e, err
			}
		}
	}
}
