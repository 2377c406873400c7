package backend

import (
	"context"
	"time"
)

// Instant is a backend that can be read as a whole as it was at one instant, however much it
// holds: for backups.
type Instant interface {
	// ReadInstant calls do with what there was at one instant of the call. Writers wait for a
	// moment before that, usually milliseconds, and not while do reads. Where it cannot determine a
	// key's value at the instant, it or Each fails with NotReady.
	ReadInstant(ctx context.Context, do func(at Instance) error) error
}

// Instance is what a backend held at one instant. It is used by one goroutine, within the call
// of do.
type Instance interface {
	// At is about when that was.
	At() time.Time
	// Each calls take with each key under a prefix, in order, until that returns an error. An
	// entry has its value only with values. A change that was under way at the instant is there
	// as a whole or not at all. It may be called again, and shows the same.
	Each(prefix string, values bool, take func(*InstantEntry) error) error
}

// InstantEntry is a key as it was at an instant.
type InstantEntry struct {
	Entry
	// Size is the length of the value.
	Size int
	// Fleeting keys are deleted when the session ends that holds them.
	Fleeting bool
}

// Restorer is a backend that can put a snapshot in place of what it holds.
type Restorer interface {
	// Restore has the backend hold exactly what entries gives to take, and returns how many
	// keys that are. Nothing is served, by any node, until all is there: calls fail with
	// NotReady. Sessions end, nobody holds a lock, and every key has a new index.
	//
	// If it fails where there was nothing before, there is nothing again. If it fails else, or
	// is cut off, nothing is served until a later call succeeds, also one without entries.
	Restore(ctx context.Context, opts RestoreOptions, entries func(take func(*Entry) error) error) (keys int, err error)
}

// RestoreOptions change a restore.
type RestoreOptions struct {
	// Replace deletes what there is. Without it a backend that holds keys is Invalid, and
	// stays as it is.
	Replace bool
}
