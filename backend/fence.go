package backend

import "context"

// MaxFences is the maximum number of locks for which a backend keeps fences.
const MaxFences = 1024

// MaxToken is the largest token that a lock can have. A token is a modify index, which has at
// most 53 bits.
const MaxToken = 1<<53 - 1

// Fencer is a backend that rejects writes from former holders of a lock; see FenceOf.
type Fencer interface {
	// Fence raises the fence of a lock, which suits a lasting role such as a leader's. The holder's writes then need no check
	// of the lock, and cost no more than any others. In return they succeed even after the lock is lost, until the next
	// holder has acquired it.
	//
	// Once Fence returns, every write that carries an older token of that lock fails with Fenced, regardless of which
	// member receives it, and no partially completed write of that kind becomes visible later. A fence is durable and lasts
	// until it is dropped; see FenceAdmin.
	//
	// Fence fails with LockLost unless f belongs to the current holder, with Fenced if a newer fence is in
	// force, and with TooLarge if more than MaxFences locks would have fences. Do not write after it has failed.
	Fence(ctx context.Context, f Fence) error
}

// FenceAdmin is a Fencer whose fences can be listed and dropped.
type FenceAdmin interface {
	// Fences returns all fences, sorted by key.
	Fences(ctx context.Context) ([]FenceInfo, error)

	// DropFence removes the fence of a lock, which frees one of the MaxFences slots, and reports whether
	// the fence existed. The writes of former holders stay rejected. The fence of a holder that acquires the lock
	// during the call is not affected.
	//
	// DropFence fails with Conflict while the lock is held. After UnknownOutcome, call it again. A ring needs
	// every member for a drop, and fails with NotReady while one is down, joining or leaving.
	DropFence(ctx context.Context, key string) (dropped bool, err error)
}

// FenceInfo describes the fence of a lock.
type FenceInfo struct {
	// Key is the key of the lock.
	Key string
	// Token is the oldest token whose writes are accepted.
	Token uint64
	// Held reports whether the lock is currently held.
	Held bool
}

// TooManyFences returns the error that Fence reports when another fence would exceed MaxFences.
func TooManyFences(key string) error {
	return Errorf(TooLarge, key, "the limit of %d fences is reached; drop the fences of locks that are no longer used, with DropFence or `chord-plugin fence drop KEY`", MaxFences)
}

// FenceInUse returns the error that DropFence reports for a held lock.
func FenceInUse(key string) error {
	return Errorf(Conflict, key, "the lock is held, so its fence cannot be dropped; stop the holder or destroy its session first")
}

// Fence identifies one acquisition of a lock, and entitles its holder to write. The zero value means no
// fence.
type Fence struct {
	// Key is the key of the lock.
	Key string
	// Token is the fencing token, from Lock.Token or Entry.LockToken.
	Token uint64
}

// FenceOf returns the fence of a lock. A write that carries it takes effect only while the lock is held, however late it
// arrives, and otherwise fails with Fenced. That needs no other call, and leaves nothing behind.
func FenceOf(l Lock) Fence { return Fence{Key: l.Key(), Token: l.Token()} }

// CheckFence validates the fence f on a write of key. It returns an Invalid or TooLarge error if no lock
// could have that fence. The zero fence is valid.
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
		return Errorf(Invalid, key, "the fence of lock %q has token %d, but a token is at most %d; take it from the lock", f.Key, f.Token, uint64(MaxToken))
	}
	return nil
}
