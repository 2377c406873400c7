package backend

import "context"

// Watcher is a backend that notifies callers of changes.
type Watcher interface {
	// Watch blocks until the index of a key, or of all keys under a prefix, differs from q.After, and
	// returns that index.
	//
	// The index of an existing key is its modify index. The index of a missing key is the index of its
	// deletion while the tombstone exists. Otherwise it is 1 or the index of the newest collected
	// tombstone. The index of a prefix is the highest index of any key under it, including deleted keys. It
	// equals ListResult.Index of a complete listing, except that the listing reports 0 where Watch reports
	// 1.
	//
	// After should therefore be an index from an earlier Watch, Get, Put or List, or 0 to get the current
	// index immediately. Watch also returns immediately if After is an index that the state never had, even
	// a greater one.
	//
	// Watch may occasionally wake up spuriously and may then return q.After itself. It never misses a
	// change: a caller that reads after each call, and passes back the index from that call or that read, sees
	// the latest state. If the indexes of different keys are not ordered, a change under a prefix may leave its
	// index unchanged, and Watch then returns q.After too. The collection of a tombstone is not a change, and
	// need not end a call.
	//
	// If nothing has changed by the deadline of ctx, Watch returns q.After and no error. It fails with NoQuorum only
	// if too few owners answer, and with Canceled like any other call. No change has been missed in either case.
	Watch(ctx context.Context, q WatchQuery) (index uint64, err error)
}

// Ordered is a backend that can report whether its indexes are totally ordered, meaning that every change
// to any key has a higher index than all earlier changes. In that case the index of a prefix reflects every
// change under it.
type Ordered interface {
	Ordered() bool
}

// WatchQuery selects the key or prefix to watch.
type WatchQuery struct {
	// Key is the key to watch. When it is empty, Prefix is watched.
	Key string
	// Prefix is the prefix to watch. The empty prefix matches all keys.
	Prefix string
	// After is the last index that the caller has seen.
	After uint64
}

// CheckWatch validates the query of Watch.
func (l Limits) CheckWatch(q WatchQuery) error {
	if q.Key == "" {
		return l.CheckPrefix(q.Prefix)
	}
	if q.Prefix != "" {
		return Errorf(Invalid, q.Key, "a watch takes either a key or a prefix, not both; the prefix is %q", q.Prefix)
	}
	return l.CheckKey(q.Key)
}
