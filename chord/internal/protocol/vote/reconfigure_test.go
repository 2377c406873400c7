package vote

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func TestRingChangeCopiesOpenVotes(t *testing.T) {
	w := newWorld(t, 3)
	k, j := w.key(w.A), w.key(w.A)
	w.A.commitUnclosed(write(k, "1"), write(j, "1"))
	w.drop(closes)
	w.delayed, w.A.down = nothing, true
	w.reconfigure(w.joint([]*node{w.D, w.E}, w.A), w.B, w.C, w.D, w.E)
	w.finish(w.B, w.C, w.D, w.E)
	requireStored(t, k, "1", w.members()...)
	requireStored(t, j, "1", w.members()...)
	o := w.D.commit(read(k), write(j, "2"))
	w.exchange(w.members()...)
	require.Equal(t, register.Done, o.outcome)
	require.NoError(t, w.verdict())
}

// TestCoordinatorMissesRingChange has the others abort its vote and, after the change, delete the status.
func TestCoordinatorMissesRingChange(t *testing.T) {
	for name, resume := range map[string]func(a *node){
		"and enters it": (*node).enter,
		"and restarts in the new epoch": func(a *node) {
			a.entered = a.w.conf()
			a.restart()
		},
		"and has its commit chosen before its Member enters it": func(a *node) {
			a.timeOut()
			for _, conf := range a.w.confs[1:] {
				a.enterShards(conf)
			}
			a.w.run(a.w.nodes...)
			require.Len(a.w.t, a.w.B.statuses(), 1)
			a.Reconfigure(a.w.conf())
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			k := w.key(w.A)
			o := w.A.commit(write(k, "1"))
			w.exchange(w.A, w.B)
			w.lose(w.A, w.C)
			w.reconfigure(w.joint([]*node{w.D}), w.B, w.C, w.D)
			w.finish(w.B, w.C, w.D)
			w.B.sweep()
			w.run(w.B, w.C, w.D)
			requireNoStatus(t, w)
			w.drop(func(*packet) bool { return true })
			resume(w.A)
			require.Equal(t, register.Unknown, o.outcome)
			require.NoError(t, w.verdict())
			requireStored(t, k, "", w.members()...)
		})
	}
}

func TestCloseFromLaterEpochIsIgnored(t *testing.T) {
	w := newWorld(t, 3)
	w.A.commitUnclosed(write(w.key(w.A), "1"))
	ballot := w.B.openVotes()[0].ballot
	require.NoError(t, w.B.Step(w.C.self, AppendMessage(nil, &Message{Kind: MsgClose, Epoch: 3, Ballot: ballot})))
	require.NotNil(t, w.B.find(ballot))
}

func TestVoteIsSettledAfterRollback(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.A.commitUnclosed(write(k, "1"))
	w.drop(closes)
	w.delayed = nothing
	w.reconfigure(w.joint([]*node{w.D, w.E}, w.B, w.C), w.B, w.C)
	w.wait(w.B, w.C) // the status has no quorum in New
	require.Equal(t, 1, w.B.Open())
	w.reconfigure(w.conf().Finish(true), w.B, w.C)
	w.wait(w.B, w.C)
	requireStored(t, k, "1", w.B, w.C)
	require.NoError(t, w.verdict())
}

func TestForcedRemoval(t *testing.T) {
	// commit has A and the given members vote, and loses the other messages.
	commit := func(w *world, voters ...*node) *operation {
		o := w.A.commit(write("k", "1"), write("j", "1"))
		w.deliver(w.A, voters...)
		w.lose(w.A, w.nodes...)
		return o
	}
	for _, c := range []struct {
		name string
		want string
		// prepare returns the members to lose.
		prepare func(w *world) []*node
	}{
		{"all survivors voted", "1", func(w *world) []*node {
			commit(w, w.B, w.C, w.D, w.E)
			return []*node{w.A, w.B, w.C}
		}},
		{"the only survivor voted", "1", func(w *world) []*node {
			commit(w, w.E)
			return []*node{w.A, w.B, w.C, w.D}
		}},
		{"one survivor did not vote", "", func(w *world) []*node {
			commit(w, w.B, w.C, w.D)
			return []*node{w.A, w.B, w.C}
		}},
		{"the coordinator survives", "1", func(w *world) []*node {
			commit(w, w.B)
			return []*node{w.C, w.D, w.E}
		}},
		{"one survivor applied the bundle and one did not vote", "1", func(w *world) []*node {
			commit(w, w.B, w.C, w.D)
			w.wait(w.A, w.B, w.C)
			return []*node{w.A, w.B}
		}},
		{"only a survivor that did not vote has the commit", "1", func(w *world) []*node {
			commit(w, w.B, w.D)
			w.deliver(w.D, w.A)
			w.wait(w.A, w.B, w.E)
			requireStored(w.t, "k", "", w.D, w.E)
			return []*node{w.A, w.B, w.C}
		}},
		{"all survivors voted, and one has the abort", "", func(w *world) []*node {
			commit(w, w.D, w.E)
			w.B.down, w.C.down = true, true
			w.wait(w.D, w.B, w.C) // D aborts
			w.E.adopt(w.D.statuses()[0], w.D)
			return []*node{w.A, w.B, w.C, w.D}
		}},
		{"a joiner survives", "1", func(w *world) []*node {
			commit(w, w.B, w.C, w.D, w.E)
			w.reconfigure(w.joint([]*node{w.addNode()}))
			return []*node{w.A, w.B, w.C}
		}},
		{"twenty joiners survive", "1", func(w *world) []*node {
			commit(w, w.B, w.C, w.D, w.E)
			var joiners []*node
			for range 20 {
				joiners = append(joiners, w.addNode())
			}
			w.reconfigure(w.joint(joiners))
			return []*node{w.A, w.B, w.C}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 5)
			lost := c.prepare(w)
			w.drop(func(*packet) bool { return true })
			survivors := w.force(lost...)
			w.finish(survivors...)
			for _, n := range survivors {
				require.Zero(t, n.Open())
			}
			for _, key := range []string{"k", "j"} {
				require.Equal(t, c.want, w.getFrom(key, survivors...).reads[key], key)
			}
			require.NoError(t, w.verdict())
		})
	}
}

func TestForcedRemovalWaitsForEverySurvivor(t *testing.T) {
	w := newWorld(t, 5)
	k := w.key(w.A)
	w.A.commit(write(k, "1"))
	w.deliver(w.A, w.C, w.D)
	w.C.timeOut() // E answers in the previous epoch
	w.deliver(w.C, w.E)
	w.force(w.A, w.B)
	w.wait(w.C, w.D)
	w.deliver(w.E, w.C)
	w.wait(w.C, w.D)
	require.Equal(t, 1, w.C.Open())
	w.C.restart()
	w.finish(w.C, w.D, w.E)
	requireStored(t, k, "", w.C, w.D, w.E)
}

func TestForcedRemovalReportsNoOutcome(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.C.full = true
	o := w.A.commit(write(k, "1"))
	w.deliver(w.A, w.B, w.C)
	w.lose(w.B, w.A)
	w.B.down = true
	w.deliver(w.C, w.A) // A proposes to abort, which is never chosen
	w.finish(w.force(w.C)...)
	require.Equal(t, register.Unknown, o.outcome)
	require.Equal(t, w.A.stored(k), w.B.stored(k))
	require.NoError(t, w.verdict())
}
