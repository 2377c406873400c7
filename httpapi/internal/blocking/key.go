package blocking

import "github.com/chord-plugin/chord-plugin/backend"

// The index of an existing key is its modify index, so that clients can also use it for a conditional write.
// Only a client that has sent a slightly higher index gets another one: the modify index plus a multiple of keyStep.
//
// The index of a missing key is the index of its deletion, rounded up so that the bits of missingMark are
// set. Once the tombstone has been collected, the mark still tells a client that has seen the deletion from
// one that has not. One modify index in 4,096 has those bits too, so a client that sends no request between
// a deletion and the collection of its tombstone has that chance of missing it.

const (
	// missingMark spans one millisecond of the ring's timestamps. A wider mark would often put the index of a
	// missing key above the modify index of its next write.
	missingMark = 1<<12 - 1
	// keyStep is a prime, so that two modify indexes rarely differ by a multiple of it.
	keyStep = 100_003
	// maxRounding is the most by which the index of a key can have been rounded up, about a quarter of a second. A
	// client whose index is further ahead gets the true one.
	maxRounding = 1 << 20
	// maxSeen is the highest index that a response is made to exceed. No agent issues one beyond it, and
	// clients that parse the index as a signed number must not overflow.
	maxSeen = 1 << 62
)

// A Key is the state of one key.
type Key struct {
	Exists bool
	// Changed is the index of the key's last change, which may be its deletion, or 1 if none is known.
	Changed uint64
	// Exact is set if the backend counts its changes. Rounding would then put an index far ahead.
	Exact bool
}

// Matches reports whether index could have been issued for this state.
func (k Key) Matches(index uint64) bool {
	switch {
	case index <= k.Changed, k.Exact:
		return index == k.Changed
	case k.Exists:
		return index-k.Changed <= maxRounding+2*keyStep && (index-k.Changed)%keyStep == 0
	}
	return marked(index) && index <= backend.MaxToken
}

// IndexAbove returns the lowest index for this state that exceeds seen, which is the client's last index or 0.
// It ignores an index from the future.
func (k Key) IndexAbove(seen uint64) uint64 {
	if seen > k.Changed+maxRounding {
		seen = 0
	}
	switch {
	case k.Exact, seen < k.Changed && (k.Exists || k.Changed == 1):
		return k.Changed
	case !k.Exists:
		return max(k.Changed, seen+1) | missingMark
	}
	index := k.Changed + ((seen-k.Changed)/keyStep+1)*keyStep
	if marked(index) {
		index += keyStep
	}
	return index
}

func marked(index uint64) bool { return index&missingMark == missingMark }
