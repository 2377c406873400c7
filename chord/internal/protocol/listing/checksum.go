package listing

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// If every member owns every key, as in most rings, the members usually hold the same cells. Only the
// listing node therefore returns its cells, and the other members return a checksum. If the checksums
// match, every key of the page is known, and the listing node has its value. Members with a different
// checksum are asked for their cells only if too few members remain without them.

// fetchPages requests a page from each of the given members.
func (l *listing) fetchPages(ask []ring.Node, enough Enough, req *ScanRequest) (replies map[ring.Node]*ScanReply, err error) {
	self, conf := l.Self(), l.Placement().Configuration()
	hasOwnPage := slices.Contains(ask, self) && l.Usable(self) // otherwise the sums would only cost a round trip
	req.Sums = !conf.Joint() && conf.New.FullyReplicated() && len(ask) > 1 && hasOwnPage
	if holds(ruleInstantOnePage) {
		l.instant = nil
	}
	if r, ok := l.Ring.(WitnessRing); ok && req.Sums && l.seeksWitness {
		replies, err = l.witnessedPages(r, enough, req)
	} else {
		replies, err = l.Pages(ask, enough, req)
	}
	l.seeksWitness = false
	if err != nil || !req.Sums {
		return replies, err
	}
	var others []ring.Node
	mine := replies[self] // nil if the local disk is slow; the other members suffice
	for _, m := range ask {
		switch r := replies[m]; {
		case r == nil, r == mine, len(r.Sum) == 0: // a reply without a sum contains its cells
		case mine != nil && r.sameSum(mine):
			r.Cells, r.More = mine.Cells, mine.More
		default:
			others = append(others, m)
		}
	}
	for _, m := range others {
		delete(replies, m)
	}
	inSync := RepliedIn(replies)
	if enough(inSync) {
		return replies, nil // treat the others as late; a write may be on its way to them
	}
	req.Sums = false
	again, err := l.Pages(others, func(answered func(ring.Node) bool) bool {
		return enough(func(m ring.Node) bool { return inSync(m) || answered(m) })
	}, req)
	maps.Copy(replies, again)
	return replies, err
}

// sameSum reports whether two replies have the same checksum.
func (r *ScanReply) sameSum(other *ScanReply) bool {
	return len(other.Sum) > 0 && bytes.Equal(r.Sum, other.Sum)
}

// allInSync reports whether all replies have the same checksum, in which case every key in them is known.
func allInSync(replies map[ring.Node]*ScanReply) (some *ScanReply, inSync bool) {
	for _, r := range replies {
		if some == nil {
			some = r
		}
		if !r.sameSum(some) {
			return nil, false
		}
	}
	return some, some != nil
}

// Checksummer computes the checksum of a page from its keys, in order, and their accepted ballots.
type Checksummer struct {
	hash hash.Hash
	buf  []byte
}

// NewChecksummer returns the Checksummer of an empty page.
func NewChecksummer() *Checksummer { return &Checksummer{hash: sha256.New()} }

// Add adds the next key. It does not retain key.
func (s *Checksummer) Add(key []byte, accepted register.Ballot) {
	s.buf = binary.AppendUvarint(s.buf[:0], uint64(len(key)))
	s.buf = append(s.buf, key...)
	if holds(ruleSameBallots) {
		s.buf = binary.BigEndian.AppendUint64(s.buf, accepted.Time)
		s.buf = binary.BigEndian.AppendUint64(s.buf, uint64(accepted.Node))
	}
	s.hash.Write(s.buf)
}

// Sum returns the checksum. more reports whether further pages follow.
func (s *Checksummer) Sum(more bool) []byte {
	last := []byte{0}
	if more {
		last[0] = 1
	}
	s.hash.Write(last)
	return s.hash.Sum(nil)
}
