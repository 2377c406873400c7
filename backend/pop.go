package backend

import "context"

// PopUnder atomically reads and deletes some key that begins with prefix, and returns nil if there is none. Unlike
// Backend.PopItem, it never takes a key that is held as a lock. It tries the keys in byte order.
func PopUnder(ctx context.Context, b Backend, prefix string) (*Entry, error) {
	for {
		popped, err := popFirstUnder(ctx, b, prefix)
		if CodeOf(err) != Conflict || ctx.Err() != nil {
			return popped, WithContextError(ctx, err)
		}
	}
}

// popFirstUnder makes one pass over the keys. It fails with Conflict if it has lost some to other callers, and found no
// other. More may have been added in the meantime.
func popFirstUnder(ctx context.Context, b Backend, prefix string) (popped *Entry, err error) {
	var lostRace error
	walk(ctx, b, ListQuery{Prefix: prefix, Limit: FirstPage}, func(item *ListItem, listErr error) bool {
		if listErr != nil {
			err = listErr
			return false
		}
		popped, err = popUnlessHeld(ctx, b, item.Name)
		if CodeOf(err) == Conflict {
			lostRace, err = err, nil
		}
		return popped == nil && err == nil
	})
	if popped == nil && err == nil {
		return nil, lostRace
	}
	return popped, err
}

// popUnlessHeld pops a key, or returns nil if it is held as a lock. It fails with Conflict if another caller is faster.
func popUnlessHeld(ctx context.Context, b Backend, key string) (*Entry, error) {
	e, err := b.Get(ctx, key, GetOptions{})
	switch {
	case err != nil:
		return nil, err
	case e == nil:
		return nil, Errorf(Conflict, key, "another caller has deleted the key; try again")
	case e.Session != "":
		return nil, nil
	}
	if err := b.Delete(ctx, key, DeleteOptions{If: IfIndex(e.ModifyIndex)}); err != nil {
		return nil, err
	}
	return e, nil
}
