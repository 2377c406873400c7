package ringsim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// This file sets up a run with Options.Votes, and has its ordinary clients write through votes.

// voteState is the state of a run with Options.Votes.
type voteState struct {
	sim   *Sim
	until time.Duration // when faults stop
	voteFaults
	scoped bool    // see Options.Scoped
	share  float64 // the fraction of the clients' writes that are votes
	// session is the newest session that was created, or "". It may have ended.
	session  string
	sessions int
	appends  []*history.Txn // see appender
	last     []*lastVote
}

func (s *Sim) newVoteState(until time.Duration) *voteState {
	return &voteState{sim: s, until: until, share: []float64{0.2, 0.5, 0.9}[s.kernel.Rand.IntN(3)]}
}

// chooseRing sets the replicas of the first configuration, and returns the number of its members.
func (v *voteState) chooseRing(first *ring.Configuration) (members int) {
	k := v.sim.kernel
	first.New.Replicas = ring.MaxReplicas
	if v.scoped {
		first.New.Replicas = []int{1, 2, 3, 3, 3, 5, 5, 5}[k.Rand.IntN(8)]
		return first.New.Replicas + 1 + k.Rand.IntN(4)
	}
	return []int{1, 2, 3, 3, 3, 3, 4, 5, 5, 5}[k.Rand.IntN(10)]
}

// chooseLayout returns a layout of zones in which every member can own every key, unless the run is scoped.
func (v *voteState) chooseLayout() []int {
	small := [][]int{{1, 1, 1}, {2, 2, 1}, {3, 2}, {2, 1, 1, 1}}
	if v.scoped {
		small = [][]int{{2, 2, 2}, {3, 2, 2}, {3, 1, 1}, {3, 3, 3}}
	}
	return small[v.sim.kernel.Rand.IntN(len(small))]
}

// startWorkload starts the clients that exist only in a run with votes.
func (v *voteState) startWorkload() {
	s := v.sim
	s.thinkTime = min(s.thinkTime, s.kernel.Between(10*time.Millisecond, 60*time.Millisecond))
	v.nextSession()
	for id := range s.kernel.Rand.IntN(6) {
		(&appender{sim: s, id: id}).run()
	}
}

// submitOrVote makes a client's write and records it. In a run with votes, some writes are votes, for which the
// token is 0.
func (c *client) submitOrVote(n *node, in input, ch register.Change, timeout time.Duration, again func()) (token uint64) {
	s, call := c.sim, c.sim.kernel.Now
	if n.canVote() && ch.Kind != register.Pop && s.kernel.Chance(s.votes.share) {
		c.vote(n, in, ch, timeout, again)
		if in.kind == opPut && len(ch.Fences) == 0 && s.kernel.Chance(burstChance) {
			c.burst(n, in.key, timeout)
		}
		return 0
	}
	return n.submit(in.key, ch, timeout, func(res register.Result) {
		c.changed(in, call, res)
		again()
	})
}

// burstChance is how often a put that is a vote begins a burst.
const burstChance = 0.5

// burst makes two more puts of a key whose vote is open, so that they wait for it, and may then share one.
func (c *client) burst(n *node, key string, timeout time.Duration) {
	for i := 0; i < 2 && n.canVote(); i++ {
		c.sim.nextData++
		in := input{kind: opPut, key: key, data: c.sim.nextData}
		c.vote(n, in, register.Change{Kind: register.Put, Data: encodeData(in.data)}, timeout, func() {})
	}
}

// vote makes a write as a batch, which may also read another key or need a session.
func (c *client) vote(n *node, in input, ch register.Change, timeout time.Duration, again func()) {
	s, k := c.sim, c.sim.kernel
	b := &register.Batch{Fences: ch.Fences, Accesses: []register.Access{{
		Key: in.key, Read: ch.If, Stamp: ch.Index, Live: ch.Index != 0,
		Change: &register.Change{Data: ch.Data, Remove: ch.Kind == register.Delete},
	}}}
	other, saw := s.keys[k.Rand.IntN(len(s.keys))], version{}
	reads := other != in.key && k.Chance(0.5)
	if reads {
		v := n.peek(other)
		b.Accesses, saw = append(b.Accesses, accessOf(other, &v)), versionOf(&v)
		sortAccesses(b)
	}
	if id := s.votes.session; id != "" && in.kind == opPut && in.data != 0 && len(ch.Fences) == 0 && k.Chance(0.5) {
		b.Sessions, in.fence = []string{id}, sessionFence(id, register.SessionLive)
	}
	if k.Chance(0.02) { // the caller cancels
		timeout = k.Between(0, 20*time.Millisecond)
	}
	call := k.Now
	n.commit(b, register.AnyTerm, timeout, func(got voteResult) {
		res := register.Result{Outcome: got.outcome}
		switch got.outcome {
		case register.Done:
			res.Index = got.after[slices.IndexFunc(b.Accesses, func(a register.Access) bool { return a.Key == in.key })].Stamp()
			if reads {
				s.record(c.id, call, input{kind: opGet, key: other}, output{data: saw.data, index: saw.index})
			}
		case register.Refused:
			res.Outcome = register.NoQuorum // the member's own cell proves nothing about the key
		}
		c.changed(in, call, res)
		again()
	})
}

// accessOf returns the access that requires key to still have the value v.
func accessOf(key string, v *register.Value) register.Access {
	a := register.Access{Key: key, Read: true, Stamp: v.Stamp(), Live: v.Live}
	if v.Live {
		a.Write = v.Write()
	}
	return a
}

func sortAccesses(b *register.Batch) {
	slices.SortFunc(b.Accesses, func(x, y register.Access) int { return strings.Compare(x.Key, y.Key) })
}

// sessionFence describes a state of a session as a fence, so that applyFences checks that a write that needs
// the session takes effect before the session ends.
func sessionFence(id string, state register.SessionState) register.Fence {
	return register.Fence{Key: register.SessionKey(id), Token: uint64(state)}
}

// nextSession creates a session, renews it a few times, ends it and deletes it, and then starts over.
func (v *voteState) nextSession() {
	s := v.sim
	v.sessions++
	id := fmt.Sprint(v.sessions)
	steps := []register.Change{{Kind: register.Put, If: true, Data: register.AppendSession(nil, &register.Session{State: register.SessionLive})}}
	steps = append(steps, slices.Repeat([]register.Change{{Kind: register.Renew}}, s.kernel.Rand.IntN(4))...)
	v.changeSession(id, append(steps, register.Change{Kind: register.End}, register.Change{Kind: register.Delete}))
}

// changeSession repeats each of steps until it is decided.
func (v *voteState) changeSession(id string, steps []register.Change) {
	s, k := v.sim, v.sim.kernel
	next := func() { k.After(k.Between(0, 100*time.Millisecond), func() { v.changeSession(id, steps) }) }
	switch n := s.randomNode(); {
	case k.Now > v.until:
	case len(steps) == 0:
		v.nextSession()
	case n == nil:
		next()
	default:
		n.submit(register.SessionKey(id), steps[0], time.Second, func(res register.Result) {
			switch {
			case steps[0].Kind == register.Put && res.Outcome != register.Done:
				steps = nil // a late attempt could revive the session after its deletion
			case res.Outcome == register.Done:
				if v.session = id; steps[0].Kind == register.End {
					s.fenceEvents = append(s.fenceEvents, fenceEvent{fence: sessionFence(id, register.SessionEnded), at: k.Now})
				}
				steps = steps[1:]
			}
			next()
		})
	}
}
