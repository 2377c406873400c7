package costsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// voter connects a vote.Member to its node's shards, disk, network and clock. It implements vote.Env.
type voter struct {
	node   *node
	member *vote.Member
	locked []*driver
	alarm  alarm
}

func newVoter(n *node) (v *voter, err error) {
	v = &voter{node: n}
	v.member, err = vote.New(v, n.id, n.ring.Placement.Configuration(), nil)
	return v, err
}

// apply runs one input of the member, and sets its timer.
func (v *voter) apply(input func()) {
	input()
	if at, ok := v.member.Deadline(); ok {
		v.alarm.set(v.node, at, func() { v.apply(v.member.Tick) })
	}
}

func (v *voter) Now() register.Now { return v.node.ring.now() }

func (v *voter) Lock(keys []string) []*register.Shard {
	shards := make([]*register.Shard, len(keys))
	for i, key := range keys {
		d := v.node.driver(key)
		if shards[i] = d.shard; !slices.Contains(v.locked, d) {
			v.locked = append(v.locked, d)
		}
	}
	return shards
}

func (v *voter) Unlock(w vote.Write, synced func()) {
	disk := v.node.disk
	for _, d := range v.locked {
		ready := d.shard.Ready()
		d.write(ready.Writes)
		d.dispatch(&ready)
	}
	v.locked = nil
	if !w.Ballot.IsZero() {
		disk.write(len(w.Vote), func() {})
	}
	disk.sync()
	if synced != nil {
		disk.whenDurable(func() { v.apply(synced) })
	}
}

func (v *voter) Send(member ring.Node, body []byte) bool {
	from, to := v.node, v.node.ring.byNode[member]
	return from.send(to, len(body), func() {
		to.voter.apply(func() {
			if err := to.voter.member.Step(from.id, slices.Clone(body)); err != nil {
				panic(fmt.Sprintf("costsim: a message about a vote from %s: %v", from.info.Name, err))
			}
		})
	})
}

func (v *voter) Submit(key string, c register.Change, done func(register.Result)) {
	v.begin(key, changeOf(key, c), done)
}

func (v *voter) Read(key string, done func(register.Result)) { v.begin(key, readOf(key), done) }

func (v *voter) begin(key string, req request, done func(register.Result)) {
	v.node.driver(key).begin(req, func(res register.Result) { v.apply(func() { done(res) }) })
}

func (v *voter) Slow(ring.Node) bool { return false }

func (v *voter) Peer(member ring.Node) (roundTrip time.Duration, usable bool) {
	peer := v.node.ring.byNode[member]
	return v.node.roundTrip(peer), !peer.unreachable
}

func (v *voter) HasCapacity() bool { return true }
