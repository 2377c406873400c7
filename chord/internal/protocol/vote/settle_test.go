package vote

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func TestVotersSettleWithoutTheCoordinator(t *testing.T) {
	for voters, want := range []string{"", "", "", "1", "1"} {
		t.Run(fmt.Sprint(voters, " of the others voted"), func(t *testing.T) {
			w := newWorld(t, 5)
			k, j := w.key(w.A), w.key(w.A)
			w.A.commit(write(k, "1"), write(j, "1"))
			w.deliver(w.A, w.nodes[1:1+voters]...)
			w.lose(w.A, w.nodes...)
			w.A.down = true
			w.wait(w.B, w.C, w.D)
			w.wait(w.B, w.C, w.D, w.E)
			for _, n := range w.nodes[1 : 1+voters] {
				require.Zero(t, n.Open())
				requireStored(t, k, want, n)
				requireStored(t, j, want, n)
			}
			w.A.restart()
			require.NoError(t, w.verdict())
			requireStored(t, k, want, w.A)
		})
	}
}

func TestAllMembersRestartWithOpenVotes(t *testing.T) {
	w := newWorld(t, 3)
	k, j, s := w.key(w.A), w.key(w.A), w.session(w.A)
	w.delayed = closes
	o := w.A.commit(read(k), needs(s), write(j, "1"))
	w.deliver(w.A, w.B, w.C)
	w.A.stalled = true // so that its vote stays on its disk
	w.exchange(w.A, w.B, w.C)
	require.Equal(t, register.Done, o.outcome)
	w.drop(closes)
	w.A.stalled = false
	for _, n := range w.members() {
		n.restart()
		require.Equal(t, 1, n.Open())
	}
	waiting := []*operation{w.B.get(j), w.B.put(k, "2"), w.B.endSession(s)}
	w.run(w.A, w.B, w.C)
	for _, o := range waiting {
		require.Zero(t, o.outcome, "%v", o)
	}
	require.NoError(t, w.verdict())
	requireStored(t, j, "1", w.A, w.B, w.C)
	requireNoStatus(t, w)
}

func TestPromiseNotToVoteSurvivesRestart(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.A.commit(write(k, "1"))
	w.deliver(w.A, w.B)
	w.B.timeOut()
	w.deliver(w.B, w.C)
	w.C.restart()
	w.deliver(w.A, w.C)
	require.Zero(t, w.C.Open())
	require.NoError(t, w.verdict())
}

// TestStragglerDropsItsVote overwrites a transaction until no lineage shows it anymore.
func TestStragglerDropsItsVote(t *testing.T) {
	w := newWorld(t, 3)
	k, j := w.key(w.A), w.key(w.A)
	w.A.commitUnclosed(write(k, "1"), write(j, "1"))
	w.delayed = nothing
	w.deliver(w.A, w.B)
	for i := range 20 {
		w.A.put(k, fmt.Sprint("put ", i))
		w.run(w.A, w.B)
	}
	w.drop(func(p *packet) bool { return p.to == w.C })
	w.wait(w.B, w.C)
	require.Zero(t, w.C.Open())
	requireStored(t, j, "", w.C)
	require.Equal(t, "1", w.getFrom(j, w.C, w.B).reads[j])
	require.NoError(t, w.verdict())
}

func TestDamagedVoteIsReported(t *testing.T) {
	w := newWorld(t, 3)
	for _, body := range [][]byte{{byte(MsgVote)}, AppendMessage(nil, &Message{Kind: MsgVoted})} {
		_, err := New(w.A, w.A.self, w.conf(), [][]byte{body})
		require.ErrorContains(t, err, "a stored vote is damaged")
	}
}

// leaveStatus commits a transaction through a status, which stays because C has voted and hears nothing more.
func leaveStatus(t *testing.T) (w *world, key string) {
	w = newWorld(t, 3)
	key = w.key(w.A)
	o := w.A.commit(write(key, "1"))
	w.deliver(w.A, w.C)
	w.wait(w.A, w.B)
	w.drop(func(*packet) bool { return true })
	require.Equal(t, register.Done, o.outcome)
	require.Len(t, w.B.statuses(), 1)
	return w, key
}

func TestSweep(t *testing.T) {
	t.Run("closes the votes and deletes the status", func(t *testing.T) {
		w, k := leaveStatus(t)
		running := w.B.sweep()
		w.run(w.A, w.B, w.C)
		require.Zero(t, *running)
		requireStored(t, k, "1", w.C)
		requireNoStatus(t, w)
	})
	t.Run("gives up at once while a member is down", func(t *testing.T) {
		w, _ := leaveStatus(t)
		w.C.down = true
		require.Zero(t, *w.B.sweep())
		require.Empty(t, w.inFlight)
	})
	t.Run("keeps the status until the closing is durable", func(t *testing.T) {
		w, k := leaveStatus(t)
		w.C.stalled = true
		running := w.B.sweep()
		w.run(w.A, w.B)
		w.deliver(w.B, w.C)
		w.wait(w.A, w.B, w.C)
		require.Zero(t, *running)
		require.Len(t, w.B.statuses(), 1)
		w.C.restart()
		require.NoError(t, w.verdict())
		requireStored(t, k, "1", w.C)
	})
	t.Run("counts a late reply", func(t *testing.T) {
		w, _ := leaveStatus(t)
		running := w.B.sweep()
		w.advance(5*time.Second, true, []*node{w.A, w.B})
		require.Zero(t, *running, "the caller does not wait for a slow member")
		require.Len(t, w.B.statuses(), 1)
		w.run(w.A, w.B, w.C)
		require.Zero(t, *running)
		require.Empty(t, w.B.statuses())
	})
	t.Run("asks again after a lost message", func(t *testing.T) {
		w, _ := leaveStatus(t)
		w.B.sweep()
		w.advance(time.Second, true, []*node{w.A, w.B})
		w.drop(closes)
		w.B.sweep()
		w.run(w.A, w.B, w.C)
		require.Empty(t, w.B.statuses())
	})
	t.Run("forgets a member that never replies", func(t *testing.T) {
		w, _ := leaveStatus(t)
		w.B.sweep()
		w.wait(w.A, w.B)
		require.Empty(t, w.B.cleanups)
		require.Len(t, w.B.statuses(), 1)
	})
	t.Run("does not wait for a member that was removed", func(t *testing.T) {
		w, _ := leaveStatus(t)
		w.C.down = true
		w.reconfigure(w.joint(nil, w.C), w.A, w.B)
		w.finish(w.A, w.B)
		running := w.B.sweep()
		w.run(w.A, w.B)
		require.Zero(t, *running)
		requireNoStatus(t, w)
	})
	t.Run("ignores other registers", func(t *testing.T) {
		w, _ := leaveStatus(t)
		key, ended := w.B.statuses()[0], 0
		w.B.Sweep(key+"0", w.B.peek(key), func() { ended++ })
		w.B.Sweep(key, &register.Value{Live: true, Data: []byte("no status")}, func() { ended++ })
		require.Equal(t, 2, ended)
		require.Empty(t, w.inFlight)
	})
}

// While a member is down, no vote is unanimous. The others must still learn how long votes take.
func TestPatienceAdaptsWithAMemberDown(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.C.down = true
	commitSlowly := func(times int) (settled uint64) {
		for range times {
			o := w.A.commit(write(k, "1"))
			w.deliver(w.A, w.B)
			w.now += 2 * minPatience
			w.A.Tick()
			w.B.Tick()
			w.run(w.A, w.B)
			require.Equal(t, register.Done, o.outcome)
		}
		return w.A.Stats().Settled + w.B.Stats().Settled
	}
	settled := commitSlowly(20)
	require.Positive(t, settled)
	require.Equal(t, settled, commitSlowly(10))
}
