package txn

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Voter is an optional interface of Registers. It commits a small transaction in one round trip, by a vote
// of the members. A transaction that cannot commit this way uses intents.
type Voter interface {
	// CanVote reports whether a vote is worth trying. The answer may change at any time.
	CanVote() bool
	// Peek returns this member's own value of a key, without a round trip. The value may be stale, or may
	// never be chosen. Only a Vote that ends as Done proves it.
	Peek(key string) (register.Value, error)
	// Vote validates and commits a batch. All outcomes but Done mean that it has no effect and never will, and
	// so does an error, unless it wraps ErrUnknown.
	//
	//   - Done: after[i] is the Head of the value that the key of b.Accesses[i] has after the commit.
	//   - Refused: at this member, a key does not match its read, or a session is not live.
	//   - Held: an intent, a rival or a holder that b does not list is in the way, or this member is behind.
	//   - NoQuorum: b is not valid, or the members cannot vote on it now.
	Vote(b *register.Batch) (after []register.Value, outcome register.Outcome, err error)
}

const (
	// maxVotes limits the votes of a transaction that may cost a round trip. Rivals can all lose a vote,
	// whereas intents always let the oldest win.
	maxVotes = 2
	// maxPeeks limits how often a one-shot transaction runs on this member's own values. A run is
	// repeated only if another writer has changed them, and costs no round trip if the member owns the keys.
	maxPeeks = 64
)

// voterOf returns r as a Voter, or nil if it cannot vote now.
func voterOf(r Registers) *fetchingVoter {
	if v, ok := r.(Voter); ok && v.CanVote() {
		f, _ := r.(Fetcher)
		return &fetchingVoter{Voter: v, fetcher: f, r: r}
	}
	return nil
}

// peeker answers the reads of a transaction from this member's own values.
type peeker struct {
	voter Voter
	// writes holds the write that produced each value. A stamp does not identify a value that may never be
	// chosen, because a rival's value can have the same one.
	writes map[string]register.Ballot
}

// read returns the value that hosts see at a key, provided that a vote confirms it.
func (p *peeker) read(key string) (register.Value, error) {
	v, err := p.voter.Peek(key)
	if err != nil {
		return register.Value{}, unavailable(key, err)
	}
	if holds(rulePeekedWrite) {
		p.writes[key] = v.Write()
	}
	return hostView(&v), nil
}

// ending is how an attempt to commit by a vote ended, if it did not fail with an error.
type ending uint8

const (
	committed ending = iota
	// needsReads means that this member's own values do not let the transaction commit.
	needsReads
	// needsIntents means that another vote is not worth trying.
	needsIntents
)

// runOnPeeks runs a one-shot transaction on this member's own values, and has the vote check them. It needs
// no round trip for reading, except one for the keys that the member does not own.
func (c *Coordinator) runOnPeeks(r Registers, v *fetchingVoter, ops []Op) ([]Result, ending, error) {
	var holders []string
	var refused *peeker
	votes := 0
	for range maxPeeks {
		if !v.prefetch(ops) {
			break
		}
		o := c.newOneShot(r, ID{}, ops)
		o.tx.peeker = &peeker{voter: v, writes: map[string]register.Ballot{}}
		err := o.runAll(ops)
		if len(o.failed) > 0 && !holds(rulePeekedFault) {
			return nil, needsReads, &Failed{o.failed}
		}
		// If the values that were refused are still there, this member takes a session for ended.
		if err != nil || len(o.failed) > 0 || refused != nil && maps.Equal(refused.writes, o.tx.peeker.writes) {
			return nil, needsReads, nil
		}
		if err := o.chargeResults(); err != nil {
			return nil, needsIntents, err
		}
		b := o.tx.batch(holders)
		after, outcome, err := vote(v, b)
		switch {
		case err != nil:
			return nil, needsIntents, err
		case outcome == register.Done:
			return o.resultsAfter(after), committed, nil
		case outcome == register.Refused: // a key has changed while the vote waited for its turn
			refused = o.tx.peeker
			continue
		}
		refused = nil
		votes++
		last := !worthAnotherVote(outcome, votes)
		if err := yield(r, outcome, last); err != nil || last {
			return nil, needsIntents, err
		}
		if holders, err = o.tx.refresh(r, b); err != nil && KindOf(err) != Conflict {
			return nil, needsIntents, err
		}
	}
	return nil, needsReads, nil
}

// commitByVote tries to commit a transaction whose reads were linearizable.
func (tx *Tx) commitByVote(r Registers, v Voter) (map[string]register.Value, ending, error) {
	var holders []string
	for votes := 1; ; votes++ {
		b := tx.batch(holders)
		after, outcome, err := vote(v, b)
		if err == nil && outcome == register.Done {
			return after, committed, nil
		}
		if err != nil || !worthAnotherVote(outcome, votes) {
			return nil, needsIntents, err
		}
		if holders, err = tx.refresh(r, b); err != nil {
			return nil, needsIntents, err
		}
	}
}

// worthAnotherVote reports whether to refresh a batch's keys and vote again, after the given number of votes.
func worthAnotherVote(outcome register.Outcome, votes int) bool {
	return votes < maxVotes && (outcome == register.Held || outcome == register.Refused)
}

// vote has the members vote on b, and returns the resulting value of each written key. If b is nil, the
// outcome is NoQuorum.
func vote(v Voter, b *register.Batch) (map[string]register.Value, register.Outcome, error) {
	if b == nil {
		return nil, register.NoQuorum, nil
	}
	values, outcome, err := v.Vote(b)
	switch {
	case errors.Is(err, ErrUnknown):
		return nil, register.Unknown, mayHaveCommitted(err)
	case err != nil:
		return nil, register.NoQuorum, unavailable("", err)
	case outcome != register.Done:
		return nil, outcome, nil
	}
	after := make(map[string]register.Value, len(values))
	for i := range b.Accesses {
		if a := &b.Accesses[i]; a.Change != nil {
			after[a.Key] = values[i]
		}
	}
	return after, outcome, nil
}

// batch returns the transaction as a batch, or nil if it clearly does not fit into one. The Voter checks the
// exact limits. holders are the sessions that are known to hold keys that it writes without reading them.
func (tx *Tx) batch(holders []string) *register.Batch {
	if len(tx.writes) == 0 || len(tx.ranges) > 0 || max(len(tx.reads), len(tx.writes)) > register.MaxBatchKeys {
		return nil
	}
	b := &register.Batch{Accesses: make([]register.Access, 0, len(tx.reads)+len(tx.writes)), Sessions: append(tx.liveSessions(), holders...)}
	slices.Sort(b.Sessions)
	b.Sessions = slices.Compact(b.Sessions)
	if holds(ruleVoteFences) {
		b.Fences = tx.allFences()
	}
	changes := make([]register.Change, 0, len(tx.writes))
	for key, w := range tx.writes {
		changes = append(changes, w)
		a := tx.access(key)
		a.Change = &changes[len(changes)-1]
		b.Accesses = append(b.Accesses, a)
	}
	for key := range tx.reads {
		if _, written := tx.writes[key]; written || !holds(ruleVoteReads) {
			continue
		}
		// A session that must be live may be renewed. Any other session that was peeked at is a former holder,
		// and the vote must confirm that its lock delay is over.
		if id, ok := register.ParseSessionKey(key); ok && (slices.Contains(b.Sessions, id) || !holds(rulePeekedDelay)) {
			continue
		}
		b.Accesses = append(b.Accesses, tx.access(key))
	}
	slices.SortFunc(b.Accesses, func(x, y register.Access) int { return strings.Compare(x.Key, y.Key) })
	if !holds(ruleVoteSessions) {
		b.Sessions = slices.DeleteFunc(b.Sessions, func(id string) bool { return slices.Contains(tx.sessions, id) })
	}
	return b
}

// access returns the access to a key, with the condition that follows from reading it, if it was read.
func (tx *Tx) access(key string) register.Access {
	a := register.Access{Key: key}
	if v, ok := tx.reads[key]; ok {
		a.Read, a.Stamp, a.Live = true, v.Stamp(), v.Live
		if tx.peeker != nil {
			a.Write = tx.peeker.writes[key]
		}
	}
	return a
}

// refresh reads the keys and sessions of a batch that did not commit. That brings this member's own values up
// to date, resolves the intents of finished transactions, and releases the keys of ended sessions. It
// returns the holders of the keys that the batch only writes, and a conflict if the batch can never commit.
func (tx *Tx) refresh(r Registers, b *register.Batch) (holders []string, err error) {
	holders = make([]string, len(b.Accesses))
	live := tx.liveSessions()
	err = r.Each(len(b.Accesses)+len(live), func(i int) error {
		if i >= len(b.Accesses) {
			return tx.c.checkLive(r, live[i-len(b.Accesses)])
		}
		a := &b.Accesses[i]
		if id, ok := register.ParseSessionKey(a.Key); ok { // a former holder, which an error must not name
			_, err := tx.c.session(r, id)
			return err
		}
		v, err := tx.c.read(r, a.Key, true)
		switch {
		case err != nil:
			return err
		case !a.Read:
			holders[i] = v.Holder()
		case !(version{live: a.Live, stamp: a.Stamp}).unchanged(&v):
			return conflict(a.Key, "the key changed since the transaction read it; try again")
		}
		return nil
	})
	return slices.DeleteFunc(holders, func(id string) bool { return id == "" }), err
}
