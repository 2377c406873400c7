package vote

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// script is a schedule that makes the callers see an anomaly if one safety rule is disabled. It asserts
// nothing itself: world.verdict judges the history.
type script struct {
	rule, name string
	members    int // or scoped
	run        func(w *world)
}

// scoped stands for the ring of newScopedWorld.
const scoped = 0

func (s *script) verdict(t *testing.T) error {
	var w *world
	if s.members == scoped {
		w = newScopedWorld(t)
	} else {
		w = newWorld(t, s.members)
	}
	s.run(w)
	return w.verdict()
}

// TestScripts runs the scripts with all rules. TestMutations runs each without its own.
func TestScripts(t *testing.T) {
	for _, s := range scripts {
		t.Run(s.rule+"/"+s.name, func(t *testing.T) { require.NoError(t, s.verdict(t)) })
	}
}

// getFrom reads key through a quorum that consists of nodes.
func (w *world) getFrom(key string, nodes ...*node) *operation {
	o := nodes[0].get(key)
	w.run(nodes...)
	return o
}

var scripts = []script{
	// The rules of this package.

	{"votevolatile", "two voters restart after the caller was told", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commitUnclosed(write(k, "1"))
		w.drop(closes)
		w.B.restart()
		w.C.restart()
		w.getFrom(k, w.B, w.C)
	}},
	{"votepartyreads", "two swaps wait for a vote on another of their keys", 3, func(w *world) {
		k, j := w.key(w.A), w.key(w.A)
		w.A.commit(write(j, "0"))
		w.A.commit(read(k), write(k, "1"), write(j, "1"))
		w.A.commit(read(k), write(k, "2"), write(j, "2"))
		w.exchange(w.A, w.B, w.C)
	}},
	{"votepartyfences", "a former holder's write waits behind one without a fence", 3, func(w *world) {
		k := w.key(w.A)
		w.fence(w.B, w.C)
		w.A.commit(write(k, "0"))
		w.A.commit(write(k, "1"))
		w.A.commit(fenced, write(k, "2"))
		w.run(w.members()...)
	}},
	{"votepartyindexes", "several writes of one key wait for a vote on it", 3, func(w *world) {
		k := w.key(w.A)
		for _, data := range []string{"0", "1", "2", "3"} {
			w.A.commit(write(k, data))
		}
		w.exchange(w.A, w.B, w.C)
	}},
	{"votesameballot", "two transactions begin at one instant in different shards", 3, func(w *world) {
		k, j := w.key(w.A), w.key(w.A)
		w.A.commit(write(k, "1"))
		w.A.commit(write(j, "2"))
		w.exchange(w.A, w.B, w.C)
		w.getFrom(j, w.B, w.C)
		w.getFrom(k, w.A, w.B)
	}},
	{"votesameballot", "a coordinator restarts and uses another shard", 3, func(w *world) {
		k, j := w.key(w.A), w.key(w.A)
		w.A.commitUnclosed(write(k, "1"))
		w.drop(closes)
		w.A.restart()
		w.A.commit(write(j, "2"))
		w.B.timeOut()
		w.delayed = nothing
		w.run(w.A, w.B, w.C)
	}},
	{"votemajority", "the coordinator is cut off after a majority voted", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commit(write(k, "1"))
		w.deliver(w.A, w.B)
		w.deliver(w.B, w.A)
		w.lose(w.A, w.B, w.C)
		w.wait(w.B, w.C) // they look just as if only B had voted
		w.getFrom(k, w.B, w.C)
	}},
	{"voteonerefusal", "one member refuses while another settles", 5, func(w *world) {
		k := w.key(w.A)
		w.E.full = true
		w.A.commit(write(k, "1"))
		w.deliver(w.A, w.B, w.C, w.D, w.E)
		w.deliver(w.E, w.A)
		w.lose(w.A, w.B, w.C, w.D)
		w.wait(w.B, w.C, w.D)
	}},
	{"votenever", "the bundle reaches a member after it was asked", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commit(write(k, "1"))
		w.exchange(w.A, w.B)
		w.wait(w.B, w.C) // B aborts
		w.lose(w.B, w.A)
		w.deliver(w.A, w.C)
		w.deliver(w.C, w.A)
		w.lose(w.A, w.B, w.C)
		w.wait(w.B, w.C)
		w.getFrom(k, w.B, w.C)
	}},
	{"voteapplied", "a voter asks the only member that has applied the bundle", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commitUnclosed(write(k, "1"))
		w.drop(closes)
		w.delayed = nothing
		w.wait(w.A, w.B)
		w.deliver(w.B, w.C)
		w.getFrom(k, w.B, w.C)
	}},
	{"voteforgetstatus", "the coordinator proposes a commit long after an abort", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commit(write(k, "1"))
		w.exchange(w.A, w.B)
		w.lose(w.A, w.C)
		w.wait(w.B, w.C) // B aborts
		w.lose(w.B, w.A)
		w.lose(w.C, w.A)
		w.wait(w.A, w.B, w.C)
		w.getFrom(k, w.B, w.C)
	}},
	{"votelowballot", "the coordinator's clock is ahead of the settler's", 3, func(w *world) {
		k := w.key(w.A)
		w.A.skew = time.Minute
		w.A.commit(write(k, "0"))
		w.exchange(w.A, w.B, w.C)
		// Wait for a ballot whose status the coordinator proposes itself, as its primary.
		for w.now += time.Millisecond; w.primary(statusKey(register.Ballot{Time: w.A.Now().Wall + 2, Node: w.A.self})) != w.A; {
			w.now += time.Millisecond
		}
		w.A.commit(write(k, "1"))
		w.exchange(w.A, w.B)
		w.lose(w.A, w.C)
		w.wait(w.B, w.C) // B aborts
		w.lose(w.B, w.A)
		w.lose(w.C, w.A)
		w.wait(w.A, w.B, w.C)
		w.getFrom(k, w.B, w.C)
	}},
	{"voteepoch", "the bundle arrives after a ring change", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commit(write(k, "1"))
		w.reconfigure(w.joint([]*node{w.D, w.E}, w.A, w.B), w.B, w.C, w.D, w.E)
		w.finish(w.B, w.C, w.D, w.E)
		w.exchange(w.A, w.B, w.C)
		w.getFrom(k, w.D, w.E)
	}},
	{"votebarrier", "a listing meets open votes", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commitUnclosed(write(k, "1"))
		w.list(k, w.B, w.C)
	}},
	{"votebarrier", "a fence is installed over an open vote", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commit(fenced, write(k, "1"))
		w.fence(w.A, w.B)
		w.getFrom(k, w.B, w.C)
		w.run(w.A, w.B, w.C) // C votes
	}},
	{"votelazyclose", "a listing meets closes that wait for the next batch", 3, func(w *world) {
		k, j := w.key(w.A), w.key(w.A)
		w.A.commit(write(j, "1")) // The next vote is part of a stream.
		w.exchange(w.A, w.B, w.C)
		w.A.commitUnclosed(write(k, "1"))
		w.B.stalled, w.C.stalled, w.delayed = true, true, nothing
		w.deliver(w.A, w.B, w.C)
		w.list(k, w.B, w.C)
		w.B.stalled, w.C.stalled = false, false
		w.B.work()
		w.C.work()
	}},
	{"votebarrierepoch", "a ring change drops the vote that a listing waits for", 3, func(w *world) {
		k := w.key(w.A)
		w.C.full, w.delayed = true, closes
		w.A.commit(write(k, "1"))
		w.run(w.A, w.B, w.C)
		w.drop(closes)
		w.list(k, w.B, w.C)
		w.reconfigure(w.joint([]*node{w.D}), w.A, w.C, w.D)
		w.finish(w.A, w.C, w.D)
		w.B.enter()
	}},
	{"votesuspend", "a snapshot meets an open vote", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commitUnclosed(write(k, "1"))
		s := w.B.snapshot()
		s.read(k)
		s.end()
	}},
	{"votesuspend", "a bundle arrives during a snapshot", 3, func(w *world) {
		k, j := w.key(w.A), w.key(w.A)
		s := w.B.snapshot()
		s.read(k)
		w.A.commit(write(k, "1"), write(j, "1"))
		w.run(w.A, w.B, w.C)
		s.read(j)
		s.end()
	}},
	{"votedropearly", "a ring change is rolled back", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commitUnclosed(write(k, "1"))
		w.drop(closes)
		w.reconfigure(w.joint([]*node{w.D}), w.B, w.C)
		w.reconfigure(w.conf().Finish(true), w.B, w.C)
		w.getFrom(k, w.B, w.C)
	}},
	{"voteforceddrop", "the only member that has applied the bundle is lost", 3, func(w *world) {
		k, j := w.key(w.A), w.key(w.A)
		w.A.commitUnclosed(write(k, "1"), write(j, "1"))
		w.finish(w.force(w.A)...)
	}},
	{"voteforcedkeep", "the coordinator is lost after it reported a refusal", 5, func(w *world) {
		k := w.key(w.A)
		w.C.full, w.D.full, w.E.full = true, true, true
		w.delayed = closes
		w.A.commit(write(k, "1"))
		w.exchange(w.A, w.B, w.C, w.D, w.E)
		w.finish(w.force(w.A)...)
	}},

	// The rules for votes with a scope.

	{"voteeverykey", "most members vote, but only one owner of a key", scoped, func(w *world) {
		k, j := w.overlappingKeys()
		w.D.full, w.E.full = true, true
		w.A.commit(write(k, "1"), write(j, "1"))
		w.run(w.members()...)
		w.getFrom(j, w.D, w.E)
	}},
	{"votenever", "the bundle reaches the owner of a key that it only reads after that was asked", scoped, func(w *world) {
		k, j := w.overlappingKeys()
		w.A.commit(write(k, "1"), read(j))
		w.exchange(w.A, w.B, w.C)
		w.wait(w.B, w.C, w.D, w.E) // they abort
		w.drop(func(p *packet) bool { return p.to == w.A })
		w.exchange(w.A, w.D, w.E)
		w.getFrom(k, w.B, w.C)
	}},
	{"votereceipt", "only the owners of one key learn the outcome", scoped, (*world).closeOneKey},
	{"votekeepreceipt", "only the owners of one key learn the outcome", scoped, (*world).closeOneKey},
	{"pollearly", "the owners of one key restart before they have synced the outcome", scoped, func(w *world) {
		k, j := w.overlappingKeys()
		w.A.commitUnclosed(write(k, "1"), write(j, "1"))
		w.D.stalled, w.E.stalled, w.delayed = true, true, nothing
		w.wait(w.members()...)
		for _, n := range []*node{w.D, w.E} {
			n.restart()
			n.stalled = false
		}
		w.wait(w.members()...)
		w.getFrom(j, w.D, w.E)
	}},
	{"partfence", "a coordinator that owns none of the keys has missed the fence", scoped, func(w *world) {
		k := w.keyOf(w.B, w.C, w.D)
		w.fence(w.B, w.C, w.D)
		w.A.commit(fenced, write(k, "1"))
		w.run(w.members()...)
	}},
	{"votereceipt", "one survivor has applied its part", scoped, func(w *world) {
		k, j := w.overlappingKeys()
		w.A.commitUnclosed(write(k, "1"), write(j, "1"))
		w.drop(closes)
		w.finish(w.force(w.B, w.C, w.D)...)
	}},
	{"voteforcedalone", "the outcome in a lost status reaches one survivor late", scoped, func(w *world) {
		k, j := w.overlappingKeys()
		w.D.full, w.delayed = true, closes
		o := w.A.commit(write(k, "1"), write(j, "1"))
		w.run(w.members()...)
		o.outcome = register.Unknown // a forced removal may lose it, but not half of it
		for _, n := range []*node{w.B, w.D, w.E} {
			clear(n.cells) // as if none of them owned the status
		}
		survivors := w.force(w.A, w.C)
		w.E.timeOut()
		w.exchange(survivors...)
		w.delayed = nothing
		w.deliver(w.A, w.B)
		w.finish(survivors...)
	}},

	// The rules of package register. With five members, a put has a prepare phase and an accept phase.

	{"votebase", "the coordinator has missed a put", 3, func(w *world) {
		k := w.key(w.C)
		w.C.put(k, "1")
		w.run(w.B, w.C)
		w.lose(w.C, w.A)
		w.now += time.Second
		w.A.commit(read(k), write(k, "2"))
		w.run(w.A, w.B, w.C)
	}},
	{"votepromise", "a put was prepared at a higher ballot", 5, func(w *world) {
		k := w.key(w.E)
		w.E.skew, w.delayed = time.Minute, accepts
		w.E.swap(k, "1")
		w.exchange(w.C, w.D, w.E)
		w.A.commit(read(k), write(k, "2"))
		w.delayed = nothing
		w.wait(w.A, w.B, w.C)
		w.exchange(w.C, w.D, w.E)
	}},
	{"voteconflict", "two transactions read and write one key", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commit(read(k), write(k, "1"))
		w.B.commit(read(k), write(k, "2"))
		w.run(w.A, w.B, w.C)
	}},
	{"voteconflict", "each of two transactions writes the key that the other reads", 3, func(w *world) {
		k, j := w.key(w.A), w.key(w.A)
		w.A.commit(read(k), write(j, "1"))
		w.B.commit(read(j), write(k, "2"))
		w.run(w.A, w.B, w.C)
	}},
	{"votesession", "the coordinator has missed the end of the session", 3, func(w *world) {
		k, s := w.key(w.A), w.session(w.C)
		w.C.endSession(s)
		w.run(w.B, w.C)
		w.lose(w.C, w.A)
		w.A.commit(needs(s), write(k, "1"))
		w.run(w.A, w.B, w.C)
	}},
	{"votefence", "the coordinator has missed the fence", 3, func(w *world) {
		k := w.key(w.A)
		w.fence(w.B, w.C)
		w.A.commit(fenced, write(k, "1"))
		w.run(w.A, w.B, w.C)
	}},
	{"voteforgot", "an indeterminate put was deleted and forgotten", 3, func(w *world) {
		k, client := w.key(w.B), w.D
		client.put(k, "1")
		w.lose(client, w.A, w.C)
		w.deliver(client, w.B)
		w.run(w.B, w.C)
		w.getFrom(k, w.B, w.C)
		w.B.remove(k)
		w.run(w.B, w.C)
		w.lose(w.B, w.A, client)
		// A never had the key. Evicted promises raise its floor, so the others may forget the tombstone.
		w.now += time.Second
		for i := range maxPromises + 1 {
			w.A.shard(k).Preempt(w.A.Now(), fmt.Sprint("other", i), register.Ballot{Time: w.A.Now().Wall, Node: w.A.self})
		}
		w.A.dispatch(diskBatch{})
		w.forget(k, w.B, w.C)
		w.A.commit(write(k, "2"))
		w.run(w.A, w.B, w.C)
		w.getFrom(k, w.B, w.C)
	}},
	{"holdreads", "a read meets open votes", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commitUnclosed(write(k, "1"))
		w.getFrom(k, w.B, w.C)
	}},
	{"holdprepares", "a conditional put is prepared over open votes", 5, func(w *world) {
		k := w.key(w.E)
		w.A.commitUnclosed(read(k), write(k, "1"))
		w.E.swap(k, "2")
		w.exchange(w.C, w.D, w.E)
		w.delayed = nothing
		w.deliver(w.A, w.C, w.D, w.E)
		w.exchange(w.C, w.D, w.E)
	}},
	{"holdaccepts", "a put was prepared before the vote", 5, func(w *world) {
		k := w.key(w.E)
		w.delayed = accepts
		w.E.swap(k, "1")
		w.exchange(w.C, w.D, w.E)
		w.now += time.Millisecond
		w.A.commit(read(k), write(k, "2"))
		w.exchange(w.A, w.B, w.C)
		w.delayed = nothing
		w.exchange(w.C, w.D, w.E)
		w.wait(w.A, w.B, w.C)
	}},
	{"holdreadset", "a key that was read changes between two votes", 3, func(w *world) {
		k, j := w.key(w.C), w.key(w.C)
		w.B.commit(read(k), write(j, "1"))
		w.lose(w.B, w.C)
		w.C.put(k, "2")
		w.run(w.B, w.C)
		w.lose(w.C, w.A)
		w.delayed = func(p *packet) bool { return p.register != register.MsgRead && p.register != register.MsgCell }
		w.getFrom(j, w.A, w.C)
		w.delayed = nothing
		w.wait(w.A, w.B)
	}},
	{"holdsession", "the session ends between two votes", 3, func(w *world) {
		j, s := w.key(w.C), w.session(w.C)
		w.B.commit(needs(s), write(j, "1"))
		w.lose(w.B, w.C)
		w.C.endSession(s)
		w.run(w.B, w.C)
		w.lose(w.C, w.A)
		w.delayed = func(p *packet) bool { return p.register != register.MsgRead && p.register != register.MsgCell }
		w.getFrom(j, w.A, w.C)
		w.delayed = nothing
		w.wait(w.A, w.B)
	}},
	{"holdcopies", "a copy completes the quorum of a put between two votes", 5, func(w *world) {
		k, j := w.key(w.E), w.key(w.E)
		w.A.commit(read(k), write(j, "1"))
		w.lose(w.A, w.D, w.E)
		w.delayed = accepts
		w.E.put(k, "2")
		w.exchange(w.C, w.D, w.E)
		w.lose(w.E, w.A, w.B, w.C)
		w.delayed = nothing
		w.deliver(w.E, w.D)
		w.A.adopt(k, w.D)
		w.getFrom(k, w.A, w.D, w.E)
		w.getFrom(j, w.B, w.C, w.D)
		w.wait(w.A, w.B, w.C)
	}},
	{"holdforget", "a new key is deleted while one vote is still open", 3, func(w *world) {
		k := w.key(w.A)
		w.A.commitUnclosed(write(k, "1"))
		w.delayed = nothing
		w.deliver(w.A, w.B)
		w.A.remove(k)
		w.run(w.A, w.B)
		w.drop(func(p *packet) bool { return !closes(p) })
		w.C.restart() // which raises its floor
		w.forget(k, w.A, w.B)
		w.deliver(w.A, w.C)
		w.getFrom(k, w.C, w.A)
	}},
}
