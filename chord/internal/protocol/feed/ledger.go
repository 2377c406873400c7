package feed

import (
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// maxRewrites limits the identity rounds of one step.
const maxRewrites = 256

// A ledger collects what the members have said about some keys, and decides which of their entries are settled.
type ledger struct {
	placement *ring.Placement
	records   map[string]*record
}

// record is what a ledger knows about one key.
type record struct {
	key    string
	owners ring.Group
	// accepted holds the highest ballot that each owner is known to have accepted.
	accepted [ring.MaxGroup]register.Ballot
	// newest is the entry with the highest ballot.
	newest *Entry
	// Entries up to rewritten were followed by an identity round. Entries up to reported are settled too, and
	// the key has been reported since.
	rewritten, reported register.Ballot
}

// item is an entry of one member, with the record of its key.
type item struct {
	*Entry
	record *record
	// void means that the member's acceptance no longer counts toward any quorum: it has handed the key over,
	// or collected its tombstone.
	void bool
}

func newLedger(placement *ring.Placement) *ledger {
	return &ledger{placement: placement, records: map[string]*record{}}
}

// add records an entry of a member. proves is false if the member may have lost and regained the key since, in
// which case the entry does not show what it has accepted.
func (l *ledger) add(member ring.Node, e *Entry, proves bool) item {
	r := l.records[e.Key]
	if r == nil {
		r = &record{key: e.Key, owners: l.placement.Group(e.Key), newest: e}
		l.records[e.Key] = r
	}
	if r.newest.Ballot.Less(e.Ballot) {
		r.newest = e
	}
	if proves {
		r.noteAccepted(member, e.Ballot)
	}
	return item{Entry: e, record: r, void: r.owners.Index(member) < 0}
}

func (r *record) noteAccepted(member ring.Node, b register.Ballot) {
	if i := r.owners.Index(member); i >= 0 && r.accepted[i].Less(b) {
		r.accepted[i] = b
	}
}

// addBallots records the ballots that a member holds for keys. items are the member's entries that were read
// before those ballots.
func (l *ledger) addBallots(member ring.Node, keys []string, ballots []register.Ballot, items []item) {
	gone := map[*record]bool{}
	for i, key := range keys {
		r := l.records[key]
		if r.noteAccepted(member, ballots[i]); ballots[i].IsZero() {
			gone[r] = true
		}
	}
	for i := range items {
		items[i].void = items[i].void || gone[items[i].record]
	}
}

// ownedBy returns those of the keys that a member owns.
func (l *ledger) ownedBy(member ring.Node, keys []string) (owned []string) {
	for _, key := range keys {
		if l.records[key].owners.Index(member) >= 0 {
			owned = append(owned, key)
		}
	}
	return owned
}

// isReported reports whether the key has been reported since the entry was settled.
func (it *item) isReported() bool { return !it.record.reported.Less(it.Ballot) }

// isSettled reports whether the entry can no longer change what readers see, apart from its intent.
func (it *item) isSettled() bool {
	r := it.record
	if it.void || it.isReported() || !r.rewritten.Less(it.Ballot) {
		return true
	}
	var holders uint16
	for i := range r.owners.Len() {
		if !r.accepted[i].Less(it.Ballot) {
			holders |= 1 << i
		}
	}
	return r.owners.Quorum(holders)
}

// undecidedTxn returns the transaction of the entry's intent, unless that is known to be decided or followed by
// the cursor. A later cell without the intent shows that, or that the intent will never be chosen.
func (it *item) undecidedTxn() (id register.TxnID, ok bool) {
	if newest := it.record.newest; it.Txn == nil || it.isReported() || newest.Txn == nil || *newest.Txn != *it.Txn {
		return id, false
	}
	return *it.Txn, true
}

// rewrite settles all known entries of the first maxRewrites keys by identity rounds.
func (l *ledger) rewrite(r Ring, keys []string) error {
	return r.Each(min(len(keys), maxRewrites), func(i int) error {
		err := r.Rewrite(keys[i])
		if rec := l.records[keys[i]]; err == nil {
			rec.rewritten = rec.newest.Ballot
		}
		return err
	})
}

func sortedKeys(set map[string]bool) []string { return slices.Sorted(maps.Keys(set)) }
