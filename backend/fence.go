package backend

import "context"

// MaxFences is the most locks that a backend keeps fences for.
const MaxFences = 1024

// MaxToken is the largest token that a lock can have. A token is a modify index, which has at
// most 53 bits.
const MaxToken = 1<<53 - 1

// Fencer is a backend that refuses the writes of former holders of a lock.
type Fencer interface {
	// Fence makes every write fail with Fenced, from the moment it returns, that
	// carries an older token of the same lock, whichever member it comes through;
	// nothing that such a write left half done surfaces later. Writes that carry no
	// fence, or one of another lock, are not concerned. A fence is durable and lasts
	// until an operator drops it; see FenceAdmin.
	//
	// It fails with LockLost unless f is that of the present holder, and with Fenced
	// when a newer one is in force; for more than MaxFences locks with TooLarge. The
	// new holder of a lock calls it before it does anything else.
	Fence(ctx context.Context, f Fence) error
}

// FenceAdmin is a Fencer whose fences an operator can list and drop.
type FenceAdmin interface {
	// Fences returns all fences, sorted by key.
	Fences(ctx context.Context) ([]FenceInfo, error)

	// DropFence removes the fence of a lock, which frees one of the MaxFences places, and reports
	// whether there was one. From the call on, writes with the tokens of former holders may succeed
	// again, as if Fence had never been called for the lock; so may one that a former holder left
	// unfinished. The fence of a holder who takes the lock meanwhile is not affected.
	//
	// It fails with Conflict while the lock is held. After UnknownOutcome, call it again.
	DropFence(ctx context.Context, key string) (dropped bool, err error)
}

// FenceInfo describes the fence of a lock.
type FenceInfo struct {
	// Key is the key of the lock.
	Key string
	// Token is the oldest token whose writes are accepted.
	Token uint64
	// Held says that somebody holds the lock.
	Held bool
}

// TooManyFences returns the error of Fence for a lock that would be one more than MaxFences.
func TooManyFences(key string) error {
	return Errorf(TooLarge, key, "there are fences for %d locks, which is the limit; drop those of locks that are no longer used with `chord-plugin fence drop KEY`", MaxFences)
}

// FenceInUse returns the error of DropFence for a lock that is held.
func FenceInUse(key string) error {
	return Errorf(Conflict, key, "the lock is held, so its fence cannot be dropped; stop the holder or destroy its session first")
}

// Fence is the right to write that comes with a lock. The zero value is none.
type Fence struct {
	// Key is the key of the lock.
	Key string
	// Token is its Lock.Token or Entry.LockToken.
	Token uint64
}

// FenceOf returns the fence of a lock, for writes and for Fencer.Fence.
func FenceOf(l Lock) Fence { return Fence{Key: l.Key(), Token: l.Token()} }

// CheckFence returns an Invalid or TooLarge error if no lock can have the fence that a write of
// key carries. The zero fence is valid.
func (l Limits) CheckFence(key string, f Fence) error {
	if f == (Fence{}) {
		return nil
	}
	if err := l.CheckKey(f.Key); err != nil {
		return Errorf(CodeOf(err), key, "the fence's key: %w", err)
	}
	if f.Token == 0 {
		return Errorf(Invalid, key, "the fence of lock %q has no token; take it from the lock", f.Key)
	}
	if f.Token > MaxToken {
		return Errorf(Invalid, key, "the fence of lock %q has the token %d, but a token is at most %d; take it from the lock", f.Key, f.Token, uint64(MaxToken))
	}
	return nil
}
