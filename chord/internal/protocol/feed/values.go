package feed

import "github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"

// Value returns the value that hosts see at a reported key, as of one instant during the call. cell is any copy of
// the key, such as the caller's own. ok is false if the logs do not vouch for that copy, and the key must be read.
//
// The logs amount to a read of the register: a quorum of owners had the same ballot, each at an instant during the
// call, and after the votes that it had open at the start.
func (r *Result) Value(key string, cell *register.Cell) (v *register.Value, ok bool) {
	if r.step == nil || !r.step.agreesOn(key, cell.Accepted) {
		return nil, false
	}
	// A transaction's status, or a session, could change what hosts see without an entry in any log.
	if cell.Value.Intent != nil && holds(ruleValueIntent) {
		return nil, false
	}
	if cell.Value.Holder() != "" {
		return nil, false
	}
	return &cell.Value, true
}

// Agreed reports whether Value can vouch for any cell of a key. If not, the caller need not load its own.
func (r *Result) Agreed(key string) bool {
	if r.step == nil {
		return false
	}
	record := r.step.ledger.records[key]
	return record != nil && r.step.agreesOn(key, record.newest.Ballot)
}

// agreesOn reports whether ballot is the key's last one in the logs of a quorum, and the newest that the step knows.
func (s *step) agreesOn(key string, ballot register.Ballot) bool {
	r := s.ledger.records[key]
	if r == nil || r.newest.Ballot != ballot {
		return false
	}
	var holders uint16
	for i, owner := range r.owners.Owners() {
		log := s.logs[owner]
		if log == nil || r.accepted[i] != ballot {
			continue
		}
		if log.ended || !holds(ruleValueEnded) {
			holders |= 1 << i
		}
	}
	return r.owners.Quorum(holders) || !holds(ruleValueQuorum)
}
