package mirror

import (
	"encoding/binary"
	"strconv"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

const (
	// headKey names the newest segment. A new encoding needs new key names, because servers of two versions share
	// the journal during an upgrade.
	headKey = hostkeys.Journal + "head"
	// slots is the number of keys that hold the segments in turn. One transaction can delete them all.
	slots = 120
)

func slotKey(n uint64) string { return hostkeys.Journal + strconv.FormatUint(n%slots, 10) }

// A head identifies a segment by its writer and its number. The zero value stands for no journal.
type head struct {
	lock writer
	n    uint64
}

// A writer identifies a term by its first fence and its session. It stays the same when the holder renews its
// token, so that standbys can replay segments from before and after that together.
type writer struct {
	backend.Fence
	session string
}

// heldBy reports whether the entry of the lock shows that the segment's writer still holds it.
func (h head) heldBy(lock *backend.Entry) bool {
	return lock != nil && lock.Session != "" && lock.Session == h.lock.session && lock.LockToken >= h.lock.Token
}

// encodeSegment encodes a segment. The value of headKey is a segment without changes.
func encodeSegment(h head, changes []Change) []byte {
	b := binary.AppendUvarint(appendBytes(nil, h.lock.Key), h.lock.Token)
	b = binary.AppendUvarint(appendBytes(b, h.lock.session), h.n)
	for _, c := range changes {
		b = appendBytes(appendBytes(b, c.key), c.record)
	}
	return b
}

// decodeSegment returns zero values if the entry is missing or malformed.
func decodeSegment(e *backend.Entry) (head, []Change) {
	if e == nil {
		return head{}, nil
	}
	r := reader{rest: e.Value}
	h := head{writer{backend.Fence{Key: string(r.bytes()), Token: r.number()}, string(r.bytes())}, r.number()}
	var changes []Change
	for len(r.rest) > 0 {
		c := Change{string(r.bytes()), r.bytes()}
		if _, ok := c.decode(); c.key == "" || c.record != nil && !ok {
			return head{}, nil
		}
		changes = append(changes, c)
	}
	if r.failed || h.n > backend.MaxToken {
		return head{}, nil
	}
	return h, changes
}
