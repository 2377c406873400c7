package feed

import (
	"bytes"
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file gives members their positions; see "Admission" in the package comment.

// briefPage is the number of cells that a step scans if its caller is waiting for the result.
const briefPage = 1024

// runFirst is like run, for a first cursor. It gives every responsive member a position.
func (s *step) runFirst() error {
	if err := s.Logs(s.members, func(m ring.Node) *LogRequest { return s.request(m, 0) }, func(m ring.Node, reply *LogReply) Wait {
		if s.take(m, reply); !s.isCurrent() {
			return WaitAll
		}
		return WaitResponsive
	}); err != nil {
		return err
	}
	if !s.isCurrent() {
		return errTooFew
	}
	s.beginScan()
	for pause := minPause; len(s.scanningMembers()) > 0; {
		moved, err := s.scanPage(maxCells, WaitResponsive)
		switch {
		case err != nil:
			return err
		case moved:
			pause = minPause
		default:
			if err := s.Sleep(pause); err != nil {
				return err
			}
			pause = min(2*pause, maxPause)
		}
	}
	s.countScanned()
	if !s.suffices(func(m ring.Node) bool { return s.next.places[m].state == counted }) {
		return errTooFew
	}
	return nil
}

// admit scans one page for the members that are being admitted. If none of them has answered, it starts over
// with the members that have no position.
func (s *step) admit() error {
	if !slices.ContainsFunc(s.scanningMembers(), s.answered) && !s.beginScan() {
		return nil
	}
	limit := briefPage
	if s.waiting && len(s.keys) == 0 {
		limit = maxCells
	}
	moved, err := s.scanPage(limit, WaitPatiently)
	if err != nil && err != errTooFew { // the result does not depend on the scan
		return err
	}
	s.busy, s.unfinished = s.busy || moved, true
	if !holds(ruleAdmitLater) {
		s.countScanned()
	}
	return nil
}

// beginScan replaces the members that are being admitted with those that have answered and have no position. If
// there are none, it changes nothing and returns false.
func (s *step) beginScan() bool {
	isNew := func(m ring.Node) bool { return s.answered(m) && s.logs[m].lost }
	if !slices.ContainsFunc(s.members, isNew) {
		return false
	}
	maps.DeleteFunc(s.next.places, func(_ ring.Node, p place) bool { return p.state == scanning })
	for _, m := range s.members {
		if isNew(m) {
			s.next.places[m] = place{at: s.logs[m].next, state: scanning, epoch: s.conf.Epoch}
		}
	}
	s.next.scanned, s.next.scanHeld = "", false
	return true
}

func (s *step) scanningMembers() []ring.Node {
	return slices.DeleteFunc(slices.Clone(s.members), func(m ring.Node) bool { return s.next.places[m].state != scanning })
}

// countScanned lets the members whose scan has ended count.
func (s *step) countScanned() { s.changeStates(scanned, counted) }

func (s *step) changeStates(from, to placeState) {
	for m, p := range s.next.places {
		if p.state == from {
			p.state = to
			s.next.places[m] = p
		}
	}
}

// settledPage describes how far the cells of a page are settled.
type settledPage struct {
	// upTo is the last key that is settled, and last means that the scan ends there.
	upTo string
	last bool
	// members are the members that have answered, and txns the transactions that have intents in their cells.
	members map[ring.Node]*CellsReply
	txns    []register.TxnID
}

// scanPage settles the next cells of the members that are being admitted, and reports whether the scan has moved
// on. Those members that do not answer lose their positions. wait says how long to wait for them.
func (s *step) scanPage(limit int, wait Wait) (moved bool, err error) {
	if !holds(ruleAdmitScan) {
		s.changeStates(scanning, scanned)
		return true, nil
	}
	q := CellsRequest{Epoch: s.conf.Epoch, Scope: s.scope, After: s.next.scanned, Limit: limit}
	page, err := s.compareSums(q, wait)
	if page == nil && err == nil {
		page, err = s.compareCells(q, wait)
	}
	if err != nil {
		return false, err
	}
	unfollowed, err := s.follow(page.txns)
	for isFirst := s.cursor == nil; isFirst && len(unfollowed) > 0 && err == nil; {
		if err = s.Sleep(maxPause); err == nil { // a later page might never find few enough transactions pending
			unfollowed, err = s.follow(unfollowed)
		}
	}
	if err != nil || len(unfollowed) > 0 || !page.last && page.upTo == s.next.scanned {
		return false, err
	}
	maps.DeleteFunc(s.next.places, func(m ring.Node, p place) bool { return p.state == scanning && page.members[m] == nil })
	if !s.isOverdue(s.next.scanHeldAt) { // whatever holds up the scan now is another write
		s.next.scanHeldAt = stampOf(s.Now())
	}
	if s.next.scanned = page.upTo; page.last {
		s.next.scanned = ""
		s.changeStates(scanning, scanned)
	}
	return true, nil
}

// readCells requests a page from all members. It returns errTooFew unless those that answer cover the ring, and
// include one that is being admitted.
func (s *step) readCells(q CellsRequest, wait Wait) (map[ring.Node]*CellsReply, error) {
	replies := map[ring.Node]*CellsReply{}
	replied := func(m ring.Node) bool { return replies[m] != nil }
	if err := s.Cells(s.members, &q, func(m ring.Node, reply *CellsReply) Wait {
		if replies[m] = reply; !s.covers(replied) {
			return WaitResponsive
		}
		return wait
	}); err != nil {
		return nil, err
	}
	if !s.covers(replied) || !slices.ContainsFunc(s.scanningMembers(), replied) {
		return nil, errTooFew
	}
	return replies, nil
}

// compareSums settles a page by its checksums. That works if the members that are being admitted have the same
// cells as members that cover the ring, and so only if every member owns every key. Otherwise it returns nil.
func (s *step) compareSums(q CellsRequest, wait Wait) (*settledPage, error) {
	if slices.ContainsFunc(s.conf.Sides(), func(side *ring.Side) bool { return !side.FullyReplicated() }) {
		return nil, nil
	}
	q.Sum = true
	replies, err := s.readCells(q, wait)
	if err != nil {
		return nil, err
	}
	var some *CellsReply
	for _, m := range s.scanningMembers() {
		if r := replies[m]; some == nil {
			some = r
		} else if r != nil && !bytes.Equal(r.Sum, some.Sum) {
			return nil, nil
		}
	}
	if !s.covers(func(m ring.Node) bool { return replies[m] != nil && bytes.Equal(replies[m].Sum, some.Sum) }) {
		return nil, nil
	}
	s.next.scanHeld = false
	return &settledPage{upTo: some.Last, last: !some.More, members: replies, txns: some.Txns}, nil
}

// compareCells settles a page cell by cell, up to the first cell that may belong to a write in flight.
func (s *step) compareCells(q CellsRequest, wait Wait) (*settledPage, error) {
	replies, err := s.readCells(q, wait)
	if err != nil {
		return nil, err
	}
	page := &settledPage{last: true, members: replies}
	for _, r := range replies {
		if r.More && (page.last || r.Last < page.upTo) {
			page.upTo, page.last = r.Last, false
		}
	}
	l, items := newLedger(s.placement), map[ring.Node][]item{}
	for m, r := range replies {
		for i := 0; i < len(r.Cells) && (page.last || r.Cells[i].Key <= page.upTo); i++ {
			if it := l.add(m, &r.Cells[i], true); s.next.places[m].state == scanning {
				items[m] = append(items[m], it)
			}
		}
	}
	if s.cursor == nil && !page.last {
		s.postponeLagging(items)
	}
	unsettled, err := s.settleCells(l, items)
	if err != nil {
		return nil, err
	}
	if len(unsettled) > 0 {
		page.upTo, page.last = q.After, false
	}
	for _, list := range items {
		for _, it := range list {
			if len(unsettled) > 0 && it.Key >= unsettled[0] {
				break
			}
			page.upTo = max(page.upTo, it.Key)
			if id, ok := it.undecidedTxn(); ok {
				page.txns = append(page.txns, id)
			}
		}
	}
	return page, nil
}

// postponeLagging takes the positions from the members that lack most cells of a full page, if the others suffice. Later
// calls admit them. A member that has been away would otherwise keep a first cursor from using checksums for any page.
func (s *step) postponeLagging(items map[ring.Node][]item) {
	if s.conf.Joint() || !s.conf.New.FullyReplicated() {
		return
	}
	most := 0
	for _, list := range items {
		most = max(most, len(list))
	}
	keepsUp := func(m ring.Node) bool { return len(items[m]) > most/2 }
	if !s.suffices(keepsUp) {
		return
	}
	for _, m := range slices.DeleteFunc(s.scanningMembers(), keepsUp) {
		delete(s.next.places, m)
		delete(items, m)
	}
}

// settleCells tries to settle the members' items, and returns the sorted keys of those that remain. It asks the
// owners for their ballots again, and runs identity rounds if the scan has been held up for too long.
func (s *step) settleCells(l *ledger, items map[ring.Node][]item) ([]string, error) {
	unsettled := unsettledKeys(items)
	if len(unsettled) > 0 {
		probe := unsettled[:min(len(unsettled), maxProbes)]
		replied := map[ring.Node]bool{}
		if err := s.Logs(s.members, func(m ring.Node) *LogRequest {
			return &LogRequest{Epoch: s.conf.Epoch, Scope: s.scope, Keys: l.ownedBy(m, probe)}
		}, func(m ring.Node, reply *LogReply) Wait {
			if keys := l.ownedBy(m, probe); len(keys) == len(reply.Ballots) {
				l.addBallots(m, keys, reply.Ballots, items[m])
			}
			if replied[m] = true; !s.covers(func(m ring.Node) bool { return replied[m] }) {
				return WaitResponsive
			}
			return WaitBriefly
		}); err != nil {
			return nil, err
		}
		unsettled = unsettledKeys(items)
	}
	switch c := s.next; {
	case len(unsettled) == 0:
		c.scanHeld = false
	case !c.scanHeld:
		c.scanHeld, c.scanHeldAt = true, stampOf(s.Now())
	case s.isOverdue(c.scanHeldAt):
		// The scan stays overdue until a page needs no rounds, because a member may have missed many writes.
		if err := l.rewrite(s, unsettled); err != nil {
			return nil, err
		}
		unsettled = unsettledKeys(items)
	}
	return unsettled, nil
}

func unsettledKeys(items map[ring.Node][]item) []string {
	keys := map[string]bool{}
	for _, list := range items {
		for i := range list {
			if !list[i].isSettled() {
				keys[list[i].Key] = true
			}
		}
	}
	return sortedKeys(keys)
}
