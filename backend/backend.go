package backend

import (
	"context"
	"time"
)

// Backend is a linearizable key/value store. All methods are safe for concurrent use. Returned entries and
// byte slices belong to the caller, and slices passed in are not retained after the call returns.
//
// Every call honors its context. A call that exceeds its deadline fails with NoQuorum if it sent nothing
// that could still take effect, and with UnknownOutcome otherwise. Canceled replaces NoQuorum if the context was
// canceled, or had ended before the call. If the context has no deadline, the call waits indefinitely.
//
// A backend offers optional features by implementing Transactional, Watcher, ChangeFeed, Sessions, Locker
// and Fencer; see CapabilitiesOf.
type Backend interface {
	// Get returns the entry for key, or nil if the key does not exist.
	Get(ctx context.Context, key string, opts GetOptions) (*Entry, error)

	// Put stores value at key and returns the modify index of the change.
	Put(ctx context.Context, key string, value []byte, opts PutOptions) (index uint64, err error)

	// Delete removes key. Deleting a missing key is not an error unless the condition requires a nonzero
	// index.
	Delete(ctx context.Context, key string, opts DeleteOptions) error

	// Pop atomically reads and deletes key. It returns nil if the key does not exist. Use PopOr to supply a
	// fallback value.
	//
	// Once its delete has begun, Pop waits up to five seconds beyond the end of ctx for the result, so a cancellation loses
	// no value. If the outcome is unknown even then, it returns the entry together with UnknownOutcome: the key may be
	// gone, but it may also remain, or have gone to another caller. Only the value of a key that is overwritten
	// constantly can be missing from that result.
	Pop(ctx context.Context, key string) (*Entry, error)

	// PopItem pops an arbitrary live key, even a lock. It returns nil if there are no keys, and is otherwise like Pop.
	// Use PopUnder to limit it to a prefix.
	PopItem(ctx context.Context) (*Entry, error)

	// List returns the keys under a prefix as one atomic snapshot.
	List(ctx context.Context, q ListQuery) (*ListResult, error)

	// Limits returns the maximum sizes that this backend accepts.
	Limits() Limits

	// Close shuts the backend down. Pending and later calls fail with Closed, except that a write which may have
	// taken effect fails with UnknownOutcome. Closing twice is not an error.
	Close() error
}

// GetOptions are the options of Get. The zero value requests a linearizable read.
type GetOptions struct {
	// Stale reads one owner's copy without consulting the others. The result may be out of date, and it may
	// show a write that has not been chosen yet. Reads are never stale by default.
	Stale bool
}

// PutOptions are the options of Put.
type PutOptions struct {
	// If makes the write conditional. The zero value writes unconditionally.
	If Condition
	// Flags is an opaque number stored with the value.
	Flags uint64
	// ExpiresAfter is the lifetime of the key, from MinLifetime to MaxLifetime, or 0 for no expiry. The
	// key disappears for all readers at once, and only after it has gone unchanged for that long. It may last
	// longer, as after an outage of the whole store. Every Put resets the lifetime. A backend without
	// CanExpire rejects this option with Invalid.
	ExpiresAfter time.Duration
	// Fence, if nonzero, makes the write conditional on a lock: it fails with Fenced and changes nothing once that lock is
	// lost. See FenceOf. A backend without CanFence rejects this option with Invalid.
	Fence Fence
	// MayKeepIndex allows the backend to keep the key's modify index, and wake no watcher, if the write changes
	// nothing else. Like GetOptions.Stale it obliges no backend, and only a node of package chord makes use of it.
	MayKeepIndex bool
}

// DeleteOptions are the options of Delete.
type DeleteOptions struct {
	// If makes the delete conditional.
	If Condition
	// Fence is as in PutOptions.
	Fence Fence
}

// Condition restricts a change to one version of a key. The zero value imposes no condition. If the
// condition does not hold, the call fails with Conflict and changes nothing.
type Condition struct {
	set   bool
	index uint64
}

// IfIndex holds when the key's modify index is exactly n. IfIndex(0) holds when
// the key does not exist.
func IfIndex(n uint64) Condition { return Condition{set: true, index: n} }

// IfAbsent holds when the key does not exist.
func IfAbsent() Condition { return IfIndex(0) }

// Index returns the required index, and reports whether a condition is set.
func (c Condition) Index() (n uint64, ok bool) { return c.index, c.set }

// Holds reports whether c holds for a key with the given modify index. An index of 0 means that the key
// does not exist.
func (c Condition) Holds(index uint64) bool { return !c.set || c.index == index }
