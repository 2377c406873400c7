package feed

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// A Cursor is the whole state of a reader. It is immutable once Changes or DecodeCursor has returned it.
type Cursor struct {
	// ring and scope are hashes of the ring's ID and of the scope.
	ring, scope uint64
	// epoch is that of the last complete call. fingerprint identifies its configuration, because a forced
	// removal can use the number of an epoch again.
	epoch       uint64
	fingerprint uint32

	places map[ring.Node]place
	// pending lists the transactions whose intents the positions have passed while they were pending.
	pending []pendingTxn

	// scanned is the key up to which the cells of the members in the state scanning are settled. If scanHeld is
	// set, the scan has been held up since scanHeldAt.
	scanned    string
	scanHeld   bool
	scanHeldAt stamp
	// neglect estimates how far the members that did not answer the last calls have fallen behind; see
	// maxNeglect.
	neglect uint64
}

// place is a cursor's state for one member.
type place struct {
	at    Position
	state placeState
	// epoch is a lower bound on the epochs in which the entries after the position were written.
	epoch uint64
	// If seen is above at.Number, an unsettled entry holds the position back, and the entries up to seen have
	// existed since seenAt.
	seen   uint64
	seenAt stamp
}

// placeState is the progress of a member's admission. Its values are part of the cursor's encoding.
type placeState uint8

const (
	scanning placeState = 1 + iota // its cells are being settled
	scanned                        // it waits for a complete call
	counted
)

// pendingTxn is a transaction that a cursor follows. part is the next part of its write set to report.
type pendingTxn struct {
	id   register.TxnID
	part uint64
}

// A stamp is a reading of some node's monotonic clock, in milliseconds, that wraps around. It only decides when
// to stop waiting for a write to finish, so a stamp from another node's clock does no harm.
type stamp uint16

func stampOf(now time.Duration) stamp { return stamp(now / time.Millisecond) }

func (s stamp) age(now time.Duration) time.Duration {
	return time.Duration(stampOf(now)-s) * time.Millisecond
}

// newCursor returns a cursor without positions.
func newCursor(conf *ring.Configuration, scope Scope) *Cursor {
	return &Cursor{
		ring: hash64(string(conf.RingID)), scope: scope.hash(),
		epoch: conf.Epoch, fingerprint: fingerprint(conf), places: map[ring.Node]place{},
	}
}

// cloneFor returns a copy of the cursor without the positions of nodes that are not in members.
func (c *Cursor) cloneFor(members []ring.Node) *Cursor {
	next := *c
	next.places, next.pending = make(map[ring.Node]place, len(members)), slices.Clone(c.pending)
	for _, m := range members {
		if p, ok := c.places[m]; ok {
			next.places[m] = p
		}
	}
	return &next
}

// Positions returns the positions that count toward a complete call.
func (c *Cursor) Positions() map[ring.Node]Position {
	positions := map[ring.Node]Position{}
	for m, p := range c.places {
		if p.state == counted {
			positions[m] = p.at
		}
	}
	return positions
}

// checkOwner returns an Invalid error if the cursor belongs to another ring or scope.
func (c *Cursor) checkOwner(conf *ring.Configuration, scope Scope) error {
	switch {
	case c.ring != hash64(string(conf.RingID)):
		return refuseCursor(backend.Invalid, scope.Prefix, "the cursor belongs to another ring",
			"check the address, or start over with an empty cursor")
	case c.scope != scope.hash():
		return refuseCursor(backend.Invalid, scope.Prefix, "the cursor belongs to another prefix",
			"use it with the prefix that it was returned for, or start over with an empty cursor")
	}
	return nil
}

func (s Scope) hash() uint64 {
	if s.Exact {
		return hash64("key " + s.Prefix)
	}
	return hash64("prefix " + s.Prefix)
}

func hash64(s string) uint64 {
	sum := sha256.Sum256([]byte(s))
	return binary.BigEndian.Uint64(sum[:])
}

// fingerprint distinguishes the configurations that can have the same epoch.
func fingerprint(conf *ring.Configuration) uint32 {
	b := make([]byte, 1, 128)
	if conf.Forced {
		b[0] = 1
	}
	for _, side := range conf.Sides() {
		for i := range side.Members {
			b = binary.BigEndian.AppendUint64(b, uint64(side.Members[i].ID.Node()))
		}
	}
	return crc32.ChecksumIEEE(b)
}

func refuseCursor(code backend.Code, prefix, reason, remedy string) error {
	return backend.Errorf(code, prefix, "%w; %s", phrase.CursorError(reason), remedy)
}
