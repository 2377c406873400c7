package backend

import (
	"context"
	"time"
)

const (
	// MaxChangedKeys is the maximum number of keys in one ChangesResult.
	MaxChangedKeys = 4096
	// MaxChangedBytes is the maximum size of the values in one ChangesResult.
	MaxChangedBytes = 4 << 20
	// MaxCursorSize is the maximum length of a Cursor, in bytes.
	MaxCursorSize = 8192
	// MaxChangesWait is the longest ChangesQuery.Wait.
	MaxChangesWait = 10 * time.Minute
)

// ChangeFeed is a backend that can report which keys have changed.
//
// To keep a copy of the keys under a prefix, get a cursor first and read the keys afterwards. Then call
// Changes in a loop, and read each key that it reports again. After TooOld, start over.
type ChangeFeed interface {
	// Changes returns the keys under q.Prefix that were created, modified or deleted since q.Cursor, and the
	// cursor for the next call. With an empty cursor it immediately returns a first cursor and no keys.
	//
	// A result without More is complete. Take any change that was made after the first cursor was returned,
	// and that was acknowledged or visible to any reader before this call began. This call or an earlier one
	// has then reported its key, at a time when a read would find the change. A key may be reported more than
	// once, or although it has not changed. The feed has no order between changes.
	//
	// A cursor can be used any number of times and at any node, and it survives restarts and ring changes.
	// A failed call loses nothing: call again with the same cursor.
	//
	// Changes fails with
	//   - TooOld if the changes since the cursor are no longer known;
	//   - Invalid if the cursor is damaged, or belongs to another prefix or another store;
	//   - Unsupported if the store has no change feed yet, such as a ring that is being upgraded;
	//   - NoQuorum if it cannot tell what has changed before the deadline of ctx.
	Changes(ctx context.Context, q ChangesQuery) (*ChangesResult, error)
}

// A Cursor is a position in the change feed of one prefix. Its contents are opaque. It consists of ASCII
// letters, digits, '-' and '_', and begins with a letter, so it needs no quoting in a URL or a shell.
type Cursor string

// ChangesQuery is the argument of Changes.
type ChangesQuery struct {
	// Prefix selects the keys. The empty prefix matches all keys.
	Prefix string
	// Cursor comes from an earlier result for the same prefix. It is empty in the first call.
	Cursor Cursor
	// Wait is how long to wait for a change if there is none to report, up to MaxChangesWait. When it has
	// passed, or the context's deadline comes first, the call succeeds with no keys.
	Wait time.Duration
	// Entries asks for the entries of the reported keys, as far as the backend can get them faster than Get would.
	Entries bool
}

// ChangesResult is the result of Changes.
type ChangesResult struct {
	// Keys are the changed keys, sorted and without duplicates. There are at most MaxChangedKeys.
	Keys []string
	// Cursor is the cursor for the next call. It is never empty.
	Cursor Cursor
	// More means that the result is not complete, and that the caller should call again immediately. Keys
	// may be empty nevertheless.
	More bool
	// Entries saves the caller from reading some of the Keys, if the query asked for it. For each, it holds what Get
	// would have returned at one instant during the call, which is nil if the key did not exist. Any later change is
	// reported again. A backend may leave out any key, or all of them.
	Entries map[string]*Entry
}

// CheckChanges validates the query of Changes. Only the backend can validate the contents of the cursor.
func (l Limits) CheckChanges(q ChangesQuery) error {
	switch {
	case len(q.Cursor) > MaxCursorSize:
		return Errorf(Invalid, q.Prefix, "the cursor has %d bytes, but no cursor has more than %d; pass the cursor of the last result unchanged", len(q.Cursor), MaxCursorSize)
	case q.Wait < 0 || q.Wait > MaxChangesWait:
		return Errorf(Invalid, q.Prefix, "cannot wait %v for changes; choose a wait from 0 to %v", q.Wait, MaxChangesWait)
	}
	return l.CheckPrefix(q.Prefix)
}
