package ringsim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// voter runs a vote.Member during one incarnation of a node with a disk, and is its environment. It exists
// only in runs with Options.Votes.
type voter struct {
	node   *node
	shard  *register.Shard
	member *vote.Member
	// busy is set during an input of the member, and locked between Lock and Unlock.
	busy, locked bool
	tick         time.Duration // when the next Tick is due
	counted      vote.Stats    // the member's counters that are already in the run's Stats
}

var _ vote.Env = (*voter)(nil)

// statusTimeout limits an operation on the status of a vote.
const statusTimeout = 2 * time.Second

// startVoter restores the node's stored votes. The shard must not have had any input yet.
func (n *node) startVoter() {
	v := &voter{node: n, shard: n.shard}
	var stored [][]byte
	for _, ballot := range slices.SortedFunc(maps.Keys(n.disk.votes), register.Ballot.Compare) {
		stored = append(stored, slices.Clone(n.disk.votes[ballot]))
	}
	n.sim.stats.RestoredVotes += len(stored)
	n.voter = v
	v.input(func() {
		var err error
		if v.member, err = vote.New(v, n.id, n.conf(), stored); err != nil {
			panic(err)
		}
	})
	n.spawn(time.Hour, v.sweep)
}

func (v *voter) alive() bool { return v.node.up && v.node.shard == v.shard }

// input runs one input of the member. It waits while the node is paused or another input is running, and is
// dropped after a crash.
func (v *voter) input(run func()) {
	n, k := v.node, v.node.sim.kernel
	switch {
	case !v.alive():
		return
	case n.pausedFor != 0:
		n.deferred = append(n.deferred, func() { v.input(run) })
		return
	case v.busy:
		k.After(0, func() { v.input(run) })
		return
	}
	v.busy = true
	run()
	v.busy = false
	if v.locked {
		n.sim.violate("node %s left its shard locked for a vote", n.name)
	}
	v.count()
	if at, ok := v.member.Deadline(); ok && (v.tick == 0 || at < v.tick) {
		v.tick = at
		k.After(max(at-k.Now, 0), func() {
			if v.tick == at {
				v.tick = 0
				v.input(v.member.Tick)
			}
		})
	}
}

// step gives the member a message.
func (v *voter) step(from ring.Node, body []byte) {
	v.input(func() {
		if err := v.member.Step(from, body); err != nil {
			panic(err)
		}
	})
}

// count adds what the member has done since the last call to the run's Stats.
func (v *voter) count() {
	now, total := v.member.Stats(), &v.node.sim.stats
	total.UnanimousVotes += int(now.Unanimous - v.counted.Unanimous)
	total.SharedVotes += int(now.Shared - v.counted.Shared)
	total.StatusVotes += int(now.ByStatus - v.counted.ByStatus)
	total.AbortedVotes += int(now.Aborted - v.counted.Aborted)
	total.SettledVotes += int(now.Settled - v.counted.Settled)
	v.counted = now
}

func (v *voter) Now() register.Now { return v.node.time() }

func (v *voter) Lock(keys []string) []*register.Shard {
	if v.locked || !v.busy {
		panic(fmt.Sprintf("node %s locks its shard twice, or outside of an input", v.node.name))
	}
	v.locked = true
	return slices.Repeat([]*register.Shard{v.shard}, len(keys))
}

func (v *voter) Unlock(w vote.Write, synced func()) {
	if v.locked = false; !v.alive() {
		return
	}
	var done func()
	if synced != nil {
		done = func() { v.input(synced) }
	}
	r := v.shard.Ready()
	v.node.disk.writeVote(r.Writes, w, done)
	r.Writes = nil
	v.node.dispatch(r)
}

// Send occasionally knows that a member is down.
func (v *voter) Send(to ring.Node, body []byte) bool {
	n, s, from := v.node, v.node.sim, v.node.id
	if peer := s.network.nodes[to]; !v.alive() || !n.admitted || (peer == nil || !n.sees(peer)) && s.kernel.Chance(0.5) {
		return false
	}
	body = slices.Clone(body)
	msg, err := vote.DecodeMessage(body)
	if err != nil {
		panic(err)
	}
	s.votes.disturb(msg.Kind, func() {
		s.network.deliver(from, to, true, func(at *node) { at.voter.step(from, body) })
	})
	return true
}

func (v *voter) Submit(key string, c register.Change, done func(register.Result)) {
	v.operate(done, func(now register.Now, token uint64) { v.shard.Submit(now, token, key, c, statusTimeout) })
}

func (v *voter) Read(key string, done func(register.Result)) {
	v.operate(done, func(now register.Now, token uint64) { v.shard.Read(now, token, key, false, statusTimeout) })
}

// operate starts an operation on the shard. Other inputs may come before it starts, and before the member
// gets its result.
func (v *voter) operate(done func(register.Result), begin func(now register.Now, token uint64)) {
	v.soon(func() {
		v.node.call(begin, func(res register.Result) {
			v.soon(func() { v.input(func() { done(res) }) })
		})
	})
}

// soon calls do after a scheduling delay, which is occasionally long, unless the node crashes first.
func (v *voter) soon(do func()) {
	k := v.node.sim.kernel
	delay := k.Between(0, 200*time.Microsecond)
	if v.node.sim.votes.faulty(0.02) {
		delay = k.Between(0, 500*time.Millisecond)
	}
	k.After(delay, func() {
		if v.alive() {
			do()
		}
	})
}

func (v *voter) Slow(ring.Node) bool { return false }

// Peer is occasionally wrong while faults are active. It does not notice short partitions.
func (v *voter) Peer(member ring.Node) (roundTrip time.Duration, usable bool) {
	s := v.node.sim
	peer := s.network.nodes[member]
	return s.votes.roundTrip, (peer != nil && v.node.sees(peer) && peer.admitted) != s.votes.faulty(s.votes.wrongPeers)
}

func (v *voter) HasCapacity() bool { return !v.node.sim.votes.faulty(0.005) }

// sweep deletes the statuses that were left behind, until the node crashes.
func (v *voter) sweep(p *process) {
	n := v.node
	for {
		p.wait(n.sim.kernel.Between(100*time.Millisecond, time.Second), func(func()) {})
		keys := n.voteStatuses()
		if !n.admitted {
			continue
		}
		_ = fenceEnv{p}.Each(len(keys), func(i int) error {
			local := n.disk.cells[keys[i]].Value
			if !p.wait(time.Minute, func(done func()) { v.input(func() { v.member.Sweep(keys[i], &local, done) }) }) {
				n.sim.violate("the sweep of %q at node %s did not end", keys[i], n.name)
			}
			return nil
		})
	}
}

// voteStatuses returns the keys of the live statuses on the node's disk.
func (n *node) voteStatuses() (keys []string) {
	for key, c := range n.disk.cells {
		if c.Value.Live && strings.HasPrefix(key, register.VotePrefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// reconfigureVotes moves the node's vote.Member to a configuration that its shard has entered. Other inputs
// may come in between.
func (e enterEnv) reconfigureVotes(conf *ring.Configuration) {
	if v := e.node.voter; v != nil {
		e.pause()
		_ = e.until(func(done func()) {
			v.input(func() {
				v.member.Reconfigure(conf)
				done()
			})
		})
	}
}

// afterVotes calls then once the node's disk shows the outcome of its open votes under prefix. It does not if
// the node crashes or leaves epoch first.
func (n *node) afterVotes(epoch uint64, prefix string, then func()) {
	v := n.voter
	if v == nil {
		then()
		return
	}
	v.input(func() {
		if v.member.Open() > 0 {
			n.sim.stats.Barriers++
		}
		v.member.Barrier(epoch, prefix, func(ok bool) {
			if ok {
				v.soon(then)
			}
		})
	})
}

// suspendVotes waits until the node has no open vote, and reports whether that happened in time. The node
// opens no vote until resume is called and any pause has ended.
func (p *process) suspendVotes(epoch uint64) (resume func(), ok bool) {
	v := p.node.voter
	if v == nil {
		return func() {}, true
	}
	var end func()
	p.wait(maxPause, func(done func()) {
		v.input(func() {
			end = v.member.Suspend(epoch, func(inEpoch bool) {
				ok = inEpoch
				done()
			})
		})
	})
	return func() { v.input(func() { end() }) }, ok
}
