package txn

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Registers is the environment that transactions run on: individually linearizable registers, and a clock.
// Calls block, and fail if too few owners answer or the caller's deadline expires. A change that failed has
// not taken effect and never will, unless the error wraps ErrUnknown. In that case it may have taken effect
// or may still do so, at most once.
type Registers interface {
	// Read returns the value of a key, with its intent if there is one.
	Read(key string) (register.Value, error)
	// Change changes a key. It returns the outcomes Done, Refused, Held, Oversized and Fenced as results,
	// and all others as errors.
	Change(key string, c register.Change) (register.Result, error)
	// Scan returns the keys in a range. Each key is as of some instant during the call, but not all as of
	// the same one.
	Scan(q Range) (ScanResult, error)

	// NewID returns a ballot of this node that has never been used.
	NewID() (register.Ballot, error)
	// Now reads a monotonic clock. Its values are compared only with each other.
	Now() time.Duration
	// Sleep waits for about d, with jitter.
	Sleep(d time.Duration) error
	// Each calls do for 0 to n-1 with bounded concurrency, waits for the calls, and returns the first
	// error.
	Each(n int, do func(i int) error) error
	// Later runs do in the background, with Registers that have their own deadline. The call may be lost,
	// in which case the next node that encounters the work finishes it.
	Later(do func(r Registers))
}

// Range selects some of the keys under a prefix, in byte order.
type Range struct {
	Prefix string
	// After is the exclusive lower bound. UpTo is the inclusive upper bound, or empty for none.
	After, UpTo string
	// Separator, if not empty, folds keys into groups as in Query. A scan may leave out the rest of a group after
	// a key that exists whether or not its intent is applied.
	Separator string
	// Keys, if not nil, lists the only keys that are needed, in order. A scan may leave out the others. It is a
	// pointer so that ranges are comparable.
	Keys *[]string
	// Limit is the approximate number of live keys to return. 0 means all.
	Limit int
	// Values requests the data as well.
	Values bool
	// Pause asks the scan to pause the writers under Prefix briefly, and to include their changes in flight.
	// It is a hint, on which correctness does not depend.
	Pause bool
	// Paused means that the caller already keeps writers paused, so a further pause must begin without delay.
	Paused bool
}

// ScanResult is the result of a scan.
type ScanResult struct {
	// Keys are sorted, and include the tombstones that have not been collected.
	Keys []KeyValue
	// More means that the range continues after UpTo, where the scan ended.
	More bool
	UpTo string
	// Moved returns the keys in the scanned part of the range that may have changed since the scan read
	// them, without KeyChange.Before. It returns false if it cannot tell.
	Moved func() ([]KeyChange, bool, error)
	// Resume, unless nil, ends the pause that Range.Pause asked for. Otherwise that ends by itself.
	Resume func()
}

// KeyValue is a key with the value of its register.
type KeyValue struct {
	Key string
	register.Value
}

// version is the part of a value that a transaction keeps to validate a read.
type version struct {
	live   bool
	stamp  uint64
	holder string
	// create, if not 0, is the create index of a key whose value does not matter, but only that it exists.
	create uint64
}

func versionOf(v *register.Value) version {
	return version{live: v.Live, stamp: v.Stamp(), holder: v.Holder()}
}

// unchanged reports whether no visible change was made to a key between two reads. A key that is
// absent at both reads also counts as unchanged if its tombstone has been collected in between.
// That cannot hide a change made during a validation or a listing, because registers keep
// tombstones for longer than either may take; see Config.Memory.
func (before version) unchanged(now *register.Value) bool {
	if before.create != 0 { // see sameExistence
		return now.Live && (now.Create == before.create || !holds(ruleFolderCreate)) && now.Holder() == before.holder
	}
	return before.stamp == now.Stamp() || !before.live && !now.Live && now.Stamp() == 0
}

// readStatus reads the status of a transaction.
func readStatus(r Registers, id ID) (register.Status, error) {
	v, err := r.Read(id.Key())
	if err != nil {
		return register.Status{}, err
	}
	return register.StatusOf(&v)
}

// changeStatus applies c to a status and returns the resulting status.
func changeStatus(r Registers, id ID, c register.Change) (register.Status, error) {
	res, err := r.Change(id.Key(), c)
	switch {
	case err != nil:
		return register.Status{}, err
	case res.Outcome == register.Fenced:
		return register.Status{}, fenced("")
	}
	return register.StatusOf(&res.Value)
}

// abort aborts a transaction if it is pending. by is the transaction that it lost to, or zero.
func abort(r Registers, id, by ID) (register.Status, error) {
	return changeStatus(r, id, register.Change{Kind: register.Abort, Txn: by})
}

// createStatus creates a status. It is called once per ID, before any other node knows of that ID.
func createStatus(r Registers, id ID, s register.Status) error {
	_, err := r.Change(id.Key(), register.Change{Kind: register.Put, Data: register.AppendStatus(nil, &s), If: true, First: true})
	return err
}

// deleteStatus deletes a status or one of its parts.
func deleteStatus(r Registers, key string) error {
	_, err := r.Change(key, register.Change{Kind: register.Delete})
	return err
}

// resolve applies or removes the intent of a finished transaction.
func resolve(r Registers, key string, over register.Ended) error {
	_, err := r.Change(key, register.Change{Kind: register.Resolve, Over: over})
	return err
}
