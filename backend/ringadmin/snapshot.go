package ringadmin

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Instant is a backend that can provide a consistent cut of all its data, of any size, for backups.
type Instant interface {
	// ReadInstant takes a consistent cut at some instant during the call and passes it to do. Writers are
	// paused briefly to take the cut, usually for milliseconds, but not while do reads. If a key's value at
	// the cut cannot be determined, ReadInstant or Each fails with NotReady.
	ReadInstant(ctx context.Context, do func(at Instance) error) error
}

// Instance is a consistent cut: the contents of a backend at one instant. It is valid only until do
// returns, and is not safe for concurrent use.
type Instance interface {
	// At returns the approximate time of the cut.
	At() time.Time
	// Each calls take for each key under prefix, in order, and stops at the first error. Entries include
	// their values only if values is true. A change that was in progress at the cut is included completely
	// or not at all. Each may be called repeatedly and yields the same entries.
	Each(prefix string, values bool, take func(*InstantEntry) error) error
}

// InstantEntry is the state of a key in a consistent cut.
type InstantEntry struct {
	backend.Entry
	// Size is the length of the value.
	Size int
	// Fleeting reports that the key is ephemeral: it is deleted when the session that holds it ends.
	Fleeting bool
}

// Restorer is a backend that can replace its contents with a snapshot.
type Restorer interface {
	// Restore replaces the contents of the backend with the entries that the entries function passes to
	// take, and returns the number of keys. Until the restore completes, calls on every node fail with
	// NotReady. All sessions end, all locks are released, and every key gets a new index.
	//
	// A failed restore into an empty backend is rolled back. If any other restore fails, or a restore is
	// interrupted, the backend serves nothing until a later call succeeds. That call may supply no entries.
	Restore(ctx context.Context, opts RestoreOptions, entries func(take func(*backend.Entry) error) error) (keys int, err error)
}

// RestoreOptions are the options of Restore.
type RestoreOptions struct {
	// Replace deletes the existing keys. Without it, restoring into a backend that holds keys fails with
	// Invalid and changes nothing.
	Replace bool
	// Keys and Bytes, if known, are the number of entries, and the size after a fast compression of the entries and
	// of an index of their keys. A backend may use them to fail with TooLarge before Replace deletes anything.
	Keys  int
	Bytes int64
	// From and Hold are for chord-plugin snapshot restore -standby, and only a node of package chord supports them. With
	// From, the ring must be a standby at that StandbyStatus.Point. The entries are then the changes since, and a nil Value
	// deletes its key. With Hold, the ring does not open, but becomes the standby that Hold describes.
	From, Hold string
}

// StandbyStatus describes a ring that follows the backups of another, and serves no keys until it is promoted.
type StandbyStatus struct {
	// Of is the start of the other ring's ID, and its name.
	Of string `json:"of,omitempty"`
	// Point identifies the saved state that the ring holds, and Time is when that existed. While an update is unfinished,
	// Of and Point are empty, and Time is when the update began.
	Point string    `json:"point,omitempty"`
	Time  time.Time `json:"time"`
}
