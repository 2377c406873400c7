package feed

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A step reads one page of each log in one epoch, and derives the keys to report and the next cursor. A step that
// fails leaves the call's cursor unchanged.
type step struct {
	*call
	placement *ring.Placement
	conf      *ring.Configuration
	members   []ring.Node
	// history holds the configurations from the cursor's epoch up to, but not including, conf.
	history []*ring.Configuration
	ledger  *ledger
	// logs holds the answers, by member. share limits the entries of each, so that all keys fit into a result.
	logs  map[ring.Node]*memberLog
	share int
	// parts counts the parts of write sets that have been read.
	parts int

	// The remaining fields are the outcome.
	next *Cursor
	keys map[string]bool
	// complete means that keys includes every change that was visible before the step began.
	complete bool
	// advanced means that the cursor has moved, and busy that another step would move it further at once.
	advanced, busy bool
	// unfinished means that some work remains that only time will unblock.
	unfinished bool
}

// memberLog holds the answers of one member in a step.
type memberLog struct {
	// lost means that the member has no position. counts means that it has one that counts.
	lost, counts bool
	origin       Position
	items        []item
	// next is the position after the items, or the end of the log if lost is set.
	next Position
	// ended is set once the log has been read to its end. horizon is the number of items at that time. Later
	// ones were written after the step began.
	ended   bool
	horizon int
}

func (c *call) newStep(placement *ring.Placement, from *Cursor) *step {
	conf := placement.Configuration()
	members := conf.Nodes()
	return &step{
		call: c, placement: placement, conf: conf, members: members, ledger: newLedger(placement),
		logs: map[ring.Node]*memberLog{}, next: from.cloneFor(members), keys: map[string]bool{},
	}
}

func (s *step) answered(m ring.Node) bool { return s.logs[m] != nil }

func (s *step) counts(m ring.Node) bool { return s.answered(m) && s.logs[m].counts }

// isRead reports whether a member counts, and its log has been read to the end.
func (s *step) isRead(m ring.Node) bool { return s.counts(m) && s.logs[m].ended }

// items iterates over the entries of all members, in a fixed order.
func (s *step) items(yield func(member ring.Node, it *item) bool) {
	for _, m := range s.members {
		if log := s.logs[m]; log != nil {
			for i := range log.items {
				if !yield(m, &log.items[i]) {
					return
				}
			}
		}
	}
}

func (s *step) run() error {
	allTxns, err := s.checkPending()
	if err != nil {
		return err
	}
	s.share = (backend.MaxChangedKeys - len(s.keys)) / len(s.members)
	if err := s.readLogs(); err != nil {
		return err
	}
	if err := s.settle(); err != nil {
		return err
	}
	if err := s.advance(); err != nil {
		return err
	}
	s.busy = s.busy || !allTxns
	if allTxns && s.suffices(s.isRead) {
		s.finish()
	}
	s.unfinished = s.unfinished || !s.complete
	if err := s.admit(); err != nil {
		return err
	}
	s.updateNeglect()
	return nil
}

// request returns the request for a member's next entries.
func (s *step) request(m ring.Node, limit int) *LogRequest {
	q := &LogRequest{Epoch: s.conf.Epoch, Scope: s.scope, After: s.next.places[m].at, Limit: limit}
	if log := s.logs[m]; log != nil && !log.lost {
		q.After = log.next
	}
	if s.needsHistory() {
		q.Since = s.next.epoch
	}
	return q
}

// take adds a member's reply to the step.
func (s *step) take(m ring.Node, reply *LogReply) {
	p, log := s.next.places[m], s.logs[m]
	if log == nil {
		log = &memberLog{lost: reply.Lost, counts: !reply.Lost && p.state == counted, origin: reply.Origin, next: reply.Next}
		if s.logs[m] = log; reply.Lost {
			delete(s.next.places, m)
		}
	}
	if log.lost || reply.Lost {
		return
	}
	// To lose a key and regain it takes a member two epochs.
	proves := p.epoch+1 >= s.conf.Epoch
	for i := range reply.Entries {
		log.items = append(log.items, s.ledger.add(m, &reply.Entries[i], proves))
	}
	if log.next = reply.Next; !log.ended {
		log.ended, log.horizon = !reply.More, len(log.items)
	}
}

// readLogs requests the first page of each log. It leaves a quarter of each member's share to later requests.
func (s *step) readLogs() error {
	request := func(m ring.Node) *LogRequest { return s.request(m, s.share*3/4) }
	if err := s.Logs(s.members, request, func(m ring.Node, reply *LogReply) Wait {
		s.learnHistory(reply.History)
		s.take(m, reply)
		idle := s.waiting && len(s.ledger.records) == 0 // there is time to hear from every member
		switch {
		case !s.hasEnough():
			return WaitAll
		case !s.suffices(s.isRead), s.next.neglect == maxNeglect, idle && s.steps > 0:
			return WaitPatiently
		case idle, s.inDoubt():
			return WaitBriefly
		}
		return WaitNone
	}); err != nil {
		return err
	}
	return s.checkAnswers()
}

// candidates returns the keys that may have a change that was chosen before the step began, and has not been
// reported. Their entries are in the logs of a majority, counting the logs that have not been read.
func (s *step) candidates() map[*record]bool {
	holders := map[*record]uint16{}
	for _, m := range s.members {
		if !s.isRead(m) {
			continue
		}
		for _, it := range s.logs[m].items[:s.logs[m].horizon] {
			if it.isReported() {
				continue
			}
			set := holders[it.record]
			if i := it.record.owners.Index(m); i >= 0 {
				set |= 1 << i
			}
			holders[it.record] = set
		}
	}
	candidates := map[*record]bool{}
	for r, set := range holders {
		for i, owner := range r.owners.Owners() {
			if !s.isRead(owner) {
				set |= 1 << i
			}
		}
		if r.owners.OldMajority(set) || s.next.epoch != s.conf.Epoch { // an earlier epoch had other owners
			candidates[r] = true
		}
	}
	return candidates
}

// settledKeys returns the keys with a settled entry that has not been reported.
func (s *step) settledKeys() map[*record]bool {
	settled := map[*record]bool{}
	for _, it := range s.items {
		if it.isSettled() && !it.isReported() {
			settled[it.record] = true
		}
	}
	return settled
}

// inDoubt reports whether the step would have to report a key although it cannot pass any of its entries.
func (s *step) inDoubt() bool {
	settled := s.settledKeys()
	for r := range s.candidates() {
		if !settled[r] {
			return true
		}
	}
	return false
}

// settle tries to settle the entries on which the first answers do not agree. It asks the owners for their
// ballots, and runs identity rounds for the entries that are overdue.
func (s *step) settle() error {
	probe := map[string]bool{}
	for m, it := range s.items {
		// An earlier step that could not pass an entry here may have passed its copy in another log.
		if len(probe) < maxProbes && (!it.isSettled() || it.At.Number <= s.next.places[m].seen) {
			probe[it.Key] = true
		}
	}
	if len(probe) == 0 || !holds(ruleSettle) {
		return nil
	}
	if err := s.readMore(sortedKeys(probe), s.share/8); err != nil {
		return err
	}
	overdue := map[string]bool{}
	for m, it := range s.items {
		if p := s.next.places[m]; it.At.Number <= p.seen && s.isOverdue(p.seenAt) && !it.isSettled() {
			overdue[it.Key] = true
		}
	}
	if len(overdue) == 0 {
		return nil
	}
	s.busy = len(overdue) > maxRewrites
	if err := s.ledger.rewrite(s, sortedKeys(overdue)); err != nil {
		return err
	}
	// The rounds have added entries. Passing them now keeps the next call from reporting the keys again.
	return s.readMore(nil, s.share/8)
}

func (s *step) isOverdue(since stamp) bool { return since.age(s.Now()) >= s.settleTime() }

// readMore requests the owners' ballots for some keys, and up to limit further entries of each log.
func (s *step) readMore(keys []string, limit int) error {
	requests, missing := map[ring.Node]*LogRequest{}, map[ring.Node]bool{}
	for _, m := range s.members {
		requests[m] = s.request(m, limit)
		requests[m].Keys = s.ledger.ownedBy(m, keys)
		if s.counts(m) {
			missing[m] = true
		}
	}
	replied := map[ring.Node]bool{}
	return s.Logs(s.members, func(m ring.Node) *LogRequest { return requests[m] }, func(m ring.Node, reply *LogReply) Wait {
		s.takeBallots(m, requests[m].Keys, reply)
		replied[m] = true
		delete(missing, m)
		switch {
		case !s.covers(func(m ring.Node) bool { return replied[m] }):
			return WaitResponsive
		case len(missing) > 0, s.inDoubt():
			return WaitBriefly
		}
		return WaitNone
	})
}

// takeBallots is like take, for the reply to a request with keys.
func (s *step) takeBallots(m ring.Node, keys []string, reply *LogReply) {
	if len(reply.Ballots) != len(keys) {
		return
	}
	var earlier []item
	if s.answered(m) {
		earlier = s.logs[m].items
	}
	s.ledger.addBallots(m, keys, reply.Ballots, earlier)
	s.take(m, reply)
	if !s.counts(m) || reply.Lost || reply.More {
		return
	}
	// The member read its cells before its log. A cell without an entry ahead of the position is thus behind it.
	ahead := map[*record]bool{}
	for _, it := range s.logs[m].items {
		ahead[it.record] = holds(ruleReportedBefore)
	}
	for i, key := range keys {
		if r := s.ledger.records[key]; !ahead[r] && r.reported.Less(reply.Ballots[i]) {
			r.reported = reply.Ballots[i]
		}
	}
}

// advance moves each position up to its first entry that is not settled, and reports the keys that it passes.
func (s *step) advance() error {
	passable := func(it *item) bool { return it.isSettled() || !holds(ruleSettle) }
	var txns []register.TxnID
	for _, it := range s.items {
		if id, ok := it.undecidedTxn(); ok && passable(it) {
			txns = append(txns, id)
		}
	}
	unfollowed, err := s.follow(txns)
	if err != nil {
		return err
	}
	for _, m := range s.members {
		log := s.logs[m]
		if log == nil || log.lost {
			continue
		}
		to := log.next
		for i := range log.items {
			it := &log.items[i]
			if id, ok := it.undecidedTxn(); !passable(it) || ok && slices.Contains(unfollowed, id) {
				to = it.before()
				break
			}
			if !it.isReported() {
				s.keys[it.Key] = true
			}
		}
		s.move(m, to)
	}
	return nil
}

// move sets a member's position, and notes since when it has been held back.
func (s *step) move(m ring.Node, to Position) {
	p, log := s.next.places[m], s.logs[m]
	moved, held := to.Number > p.at.Number, to != log.next
	switch {
	case !held && log.ended:
		p.epoch = s.conf.Epoch
	case held && to.Number >= p.seen:
		p.seen, p.seenAt = log.next.Number, stampOf(s.Now())
	}
	p.at = to
	s.next.places[m] = p
	s.advanced, s.busy, s.unfinished = s.advanced || moved, s.busy || moved && !log.ended, s.unfinished || held
}

// finish completes a step that has read enough logs to their ends, by reporting the keys that it could not pass.
// The next call will report those again, so a waiting call that has no other keys first lets them settle.
func (s *step) finish() {
	if holds(ruleReportAll) {
		candidates := s.candidates()
		if s.waiting && len(s.keys) == 0 && len(candidates) > 0 && s.withholds() {
			return
		}
		for r := range candidates {
			s.keys[r.key] = true
		}
	}
	s.complete, s.withholdUntil = true, 0
	s.next.epoch, s.next.fingerprint = s.conf.Epoch, fingerprint(s.conf)
	s.countScanned()
}

// withholds reports whether a waiting call may still withhold the keys that it cannot pass.
func (c *call) withholds() bool {
	if c.withholdUntil == 0 {
		c.withholdUntil = c.Now() + maxWithheld*c.settleTime()
	}
	return c.Now() < c.withholdUntil
}

// A call returns once it has enough answers, so a member that is always a little slower would never be heard, and
// its log would eventually be trimmed beyond its position. A call therefore waits for all members once the
// cursor's neglect has reached maxNeglect. Each entry in scope adds 1 to it, as do skimmedPerEntry other entries.
// Each call adds neglectPerCall if it missed a member that is not admitted.
const (
	maxNeglect      = 512
	skimmedPerEntry = 16
	neglectPerCall  = 64
)

// updateNeglect updates the cursor's estimate of how far the silent members have fallen behind.
func (s *step) updateNeglect() {
	var growth, unadmitted uint64
	for _, m := range s.members {
		log, p := s.logs[m], s.next.places[m]
		switch {
		case log == nil && p.state != counted:
			unadmitted = neglectPerCall
		case log == nil || log.lost:
		case !log.ended || p.state == scanning:
			s.next.neglect = maxNeglect // keep waiting for it until it has caught up
			return
		default:
			growth = max(growth, uint64(len(log.items))+(log.next.Number-s.cursor.places[m].at.Number)/skimmedPerEntry)
		}
	}
	if len(s.logs) == len(s.members) || s.next.neglect == maxNeglect {
		s.next.neglect = 0
	} else {
		s.next.neglect = min(s.next.neglect+growth+unadmitted, maxNeglect)
	}
}
