package bootstrap

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A ring is bootstrapped by single-decree Paxos (Lamport 2001) in which the quorum is the whole set of
// founders. A member is promised to one set at a time. Once it has accepted a configuration, it is
// permanently bound to that set, so no two rings can share a founder. Because all must accept, a set that
// permanently loses a member never bootstraps a ring. Its members report this, and must be restarted with
// empty data directories.
//
// Members accept in the order of their IDs, so that proposals for overlapping sets cannot deadlock: among
// all members that have accepted anything, the one with the highest ID belongs to a set whose lower members
// have accepted that set and whose higher members are free. Every member that has accepted proposes its set
// again, because no other member may still know of it.

// acceptor is one member's Paxos acceptor state for the bootstrap.
type acceptor struct {
	mu       sync.Mutex
	set      []ring.ID // the founders of the promised proposal
	promised register.Ballot
	above    register.Ballot // this member's next proposal must exceed this ballot
	accepted *acceptedConfig // durable
	save     func(*acceptedConfig) error
}

// acceptedConfig is a configuration that was accepted but may not have been chosen.
type acceptedConfig struct {
	Ballot        register.Ballot
	Configuration *ring.Configuration
}

// loadAcceptor restores the acceptor's durable state from the store.
func loadAcceptor(s *store.Store) (*acceptor, error) {
	v := &acceptor{save: func(f *acceptedConfig) error { return saveAccepted(s, f) }}
	cell, ok, err := s.Load(core.VoteKey)
	if errors.Is(err, register.ErrUnreadable) {
		if _, formed := s.Configuration(); formed {
			return v, nil // the vote no longer matters
		}
		return nil, s.Abandon("the vote on the ring's first configuration is unreadable")
	}
	if err != nil || !ok {
		return v, err
	}
	f := &acceptedConfig{Ballot: cell.Accepted}
	if f.Configuration, err = ring.DecodeConfiguration(cell.Value.Data); err != nil {
		return nil, fmt.Errorf("decoding the accepted bootstrap configuration: %w", err)
	}
	v.accepted, v.promised, v.set = f, f.Ballot, memberIDs(f.Configuration)
	return v, nil
}

// saveAccepted makes f durable. It runs before the node has shards, so no other writer assigns sequence
// numbers.
func saveAccepted(s *store.Store, f *acceptedConfig) error {
	if !barrier.Holds(barrier.FounderDurable) {
		return nil
	}
	data := f.Configuration.Encode()
	done := make(chan error, 1)
	w := register.Write{Seq: 1, Key: core.VoteKey, Cell: register.Cell{Accepted: f.Ballot, Value: register.Value{Live: true, Data: data}}}
	s.Commit(s.Shard(core.VoteKey), []register.Write{w}, func(_ uint64, err error) { done <- err })
	return <-done
}

// PrepareRequest asks a member to promise itself to a set of founders.
type PrepareRequest struct {
	Set      []ring.ID
	Ballot   register.Ballot
	Replicas int
}

// PrepareReply is either a promise, with any configuration accepted earlier, or the reason for a refusal.
type PrepareReply struct {
	Refused string
	// Above is a ballot that the next attempt must exceed.
	Above    register.Ballot
	Accepted []byte // an encoded configuration, or empty
	At       register.Ballot
	Member   []byte // a ring.Member, as JSON
	// Level is the highest ring level that the member supports.
	Level int
}

// AcceptRequest asks a member to accept a configuration.
type AcceptRequest struct {
	Ballot        register.Ballot
	Configuration []byte
	// Chosen means that all founders have accepted, so the member should activate the configuration.
	Chosen bool
}

// onPrepareRing promises this member to a set of founders, unless it already has a ring or its settings
// conflict with the proposal.
func (b *Bootstrapper) onPrepareRing(req *PrepareRequest) *PrepareReply {
	switch {
	case b.core.State() != nil:
		return &PrepareReply{Refused: fmt.Sprintf("%q already belongs to a ring", b.core.Name)}
	case b.core.Store == nil || !slices.Contains(req.Set, b.core.ID) || b.acceptor.bound() == nil && b.opts.Expect != len(req.Set):
		return &PrepareReply{Refused: fmt.Sprintf("%q does not expect to bootstrap a ring of %d members", b.core.Name, len(req.Set))}
	case b.opts.Replicas != 0 && b.opts.Replicas != cmp.Or(req.Replicas, ring.MaxReplicas):
		return &PrepareReply{Refused: fmt.Sprintf("%q has replicas = %d, the proposer has %d; start all members with the same replicas", b.core.Name, b.opts.Replicas, cmp.Or(req.Replicas, ring.MaxReplicas))}
	}
	if err := b.checkRefusals(); err != nil && b.acceptor.bound() == nil {
		return &PrepareReply{Refused: fmt.Sprintf("%q will not bootstrap a ring: %v", b.core.Name, err)}
	}
	p := b.acceptor.prepare(req, b.membership.Self())
	p.Level = b.core.AllowedLevel()
	return &p
}

// onAcceptRing accepts a configuration, or activates it once it is chosen.
func (b *Bootstrapper) onAcceptRing(req *AcceptRequest) error {
	conf, err := ring.DecodeConfiguration(req.Configuration)
	if err != nil {
		return err
	}
	if _, ok := conf.Member(b.core.ID); !ok || b.core.Store == nil {
		return fmt.Errorf("%q is not a member of the proposed ring", b.core.Name)
	}
	if req.Chosen {
		if bound := b.acceptor.bound(); bound == nil || bound.RingID != conf.RingID {
			return fmt.Errorf("%q has not accepted the chosen configuration", b.core.Name)
		}
		return b.activate(conf)
	}
	return b.membership.BeforeActivation(func() error { return b.acceptor.accept(req.Ballot, conf) }) // accepting must exclude joining another ring
}

func (v *acceptor) prepare(req *PrepareRequest, self ring.Member) PrepareReply {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.accepted != nil && !slices.Equal(v.set, req.Set):
		return PrepareReply{Refused: fmt.Sprintf("%q has already agreed to bootstrap a ring with %v; start those members, or empty the data directories of all that have no ring", self.Name, v.accepted.Configuration.Names())}
	case !v.promised.Less(req.Ballot):
		return PrepareReply{Refused: fmt.Sprintf("%q has promised another proposal", self.Name), Above: v.promised}
	}
	v.set, v.promised = req.Set, req.Ballot
	member, _ := json.Marshal(self)
	res := PrepareReply{Member: member}
	if v.accepted != nil {
		res.Accepted, res.At = v.accepted.Configuration.Encode(), v.accepted.Ballot
	}
	return res
}

// bound returns the configuration that the member has accepted, or nil. The member may join only that ring
// until it knows that the ring will never exist.
func (v *acceptor) bound() *ring.Configuration {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.accepted == nil {
		return nil
	}
	return v.accepted.Configuration
}

// mayJoin reports whether the member may join conf. It may if it is not bound to another ring, or if one of
// its fellow founders has joined conf, so that the other ring can never form. ringOf maps other members to
// their rings.
func (v *acceptor) mayJoin(conf *ring.Configuration, ringOf map[ring.ID]ring.RingID) bool {
	bound := v.bound()
	if bound == nil || bound.RingID == conf.RingID {
		return true
	}
	for _, m := range bound.New.Members {
		if _, founder := conf.Member(m.ID); founder || ringOf[m.ID] == conf.RingID {
			return true
		}
	}
	return false
}

// nextBallot returns a ballot above every ballot that the member has promised or seen.
func (v *acceptor) nextBallot(wall uint64, self ring.Node) register.Ballot {
	v.mu.Lock()
	defer v.mu.Unlock()
	return register.Ballot{Time: max(v.promised.Time+1, v.above.Time+1, wall), Node: self}
}

// observe records a ballot that the next proposal must exceed.
func (v *acceptor) observe(b register.Ballot) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.above.Less(b) {
		v.above = b
	}
}

func (v *acceptor) accept(b register.Ballot, conf *ring.Configuration) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if b != v.promised || !slices.Equal(v.set, memberIDs(conf)) {
		return fmt.Errorf("promised another proposal in the meantime")
	}
	f := &acceptedConfig{b, conf}
	if err := v.save(f); err != nil {
		return err
	}
	v.accepted = f
	return nil
}

func memberIDs(conf *ring.Configuration) []ring.ID {
	ids := make([]ring.ID, len(conf.New.Members))
	for i, m := range conf.New.Members {
		ids[i] = m.ID
	}
	return ids
}
