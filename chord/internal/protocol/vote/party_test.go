package vote

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func TestWaitingWritesShareAVote(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	var ops []*operation
	for _, data := range []string{"0", "1", "", "2", "3"} {
		ops = append(ops, w.A.commit(write(k, data)))
	}
	w.exchange(w.A, w.B, w.C)
	require.EqualValues(t, 2, w.A.count, "votes")
	for i, o := range ops[1:] {
		require.Greater(t, o.after[0].Stamp(), ops[i].after[0].Stamp(), "each write has its own index")
	}
	require.Equal(t, ops[4].after[0].Index(), w.B.peek(k).Index())
	require.Equal(t, ops[3].after[0].Index(), w.B.peek(k).Create)
	require.Len(t, w.B.peek(k).Lineage, 3, "two votes and the origin")

	swap := w.B.change(k, "lost update", register.Change{Kind: register.Put, Data: []byte("lost update"), If: true, Index: ops[3].after[0].Index()})
	w.run(w.members()...)
	require.Equal(t, register.Refused, swap.outcome)
	require.NoError(t, w.verdict())
}

func TestPartyEndsWithADeleteOfADeletedKey(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.A.commit(write(k, "0"))
	first, second := w.A.commit(write(k, "")), w.A.commit(write(k, ""))
	w.exchange(w.A, w.B, w.C)
	require.Equal(t, register.Done, second.outcome)
	require.Equal(t, first.after[0].Stamp(), w.B.peek(k).Stamp())
	require.NoError(t, w.verdict())
}

func TestWriteDoesNotShareTheVoteThatChangesItsHolder(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	take := func(_ *operation, b *register.Batch) { access(b, k).Change.Take = true }
	w.A.commit(write(k, "0"))
	w.A.commit(write(k, "1"), take)
	w.A.commit(write(k, "2"))
	w.run(w.members()...)
	require.Equal(t, Stats{Unanimous: 3}, w.A.Stats())
}

func TestWaitingRequestIsNotOvertaken(t *testing.T) {
	w := newWorld(t, 3)
	k, j := w.key(w.A), w.key(w.A)
	w.A.commit(write(k, "0"))
	both := w.A.commit(write(k, "1"), write(j, "1"))
	later := w.A.commit(write(j, "2"))
	w.run(w.members()...)
	require.Less(t, both.reply, later.reply)
	require.Equal(t, "2", string(w.B.peek(j).Data))
}

func TestWaitLastsWhileTheQueueAdvances(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	withFence := func(token uint64) step { // Different fences keep the requests from sharing a vote.
		return func(_ *operation, b *register.Batch) { b.Fences = []register.Fence{{Key: "other", Token: token}} }
	}
	w.A.commit(write(k, "0"))
	w.A.commit(write(k, "1"), withFence(1))
	last := w.A.commit(write(k, "2"), withFence(2))
	first := last.request.deadline
	w.now += minPatience / 2
	w.exchange(w.A, w.B, w.C)
	require.Equal(t, register.Done, last.outcome)
	require.Greater(t, last.request.deadline, first)
}

func TestImpatientRequestWaitsOnlyForItsOwnCoordinator(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	impatient := func(o *operation, _ *register.Batch) { o.request.Impatient = true }
	w.A.commit(write(k, "0"))
	own := w.A.commit(write(k, "1"), impatient)
	w.exchange(w.A, w.B, w.C)
	require.Equal(t, register.Done, own.outcome)
	w.A.commitUnclosed(write(k, "open"))
	require.Equal(t, register.Held, w.B.commit(write(k, "2"), impatient).outcome)
	require.Zero(t, w.C.commit(write(k, "3")).outcome)
	require.NoError(t, w.verdict())
}

// TestRandomParties is TestRandomSchedules with bursts of transactions at one member.
func TestRandomParties(t *testing.T) {
	var shared uint64
	for seed := range *schedules {
		r := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(t, 2+r.IntN(4))
		members, keys := w.members(), []string{w.key(w.A), w.key(w.B)}
		for i := range 300 {
			n := members[r.IntN(len(members))]
			w.randomStep(r, n, keys, fmt.Sprint(i))
			for burst := 0; i%150 == 0 && burst < 4; burst++ {
				data, first := fmt.Sprint(i, "/", burst), r.IntN(2)
				k, j := keys[first], keys[1-first]
				n.commit([][]step{
					{write(k, data)}, {write(k, data), write(j, data)}, {write(k, ""), write(j, data)}, {read(k), write(j, data)},
				}[r.IntN(4)]...)
			}
		}
		require.NoError(t, w.verdict(), "seed %d", seed)
		for _, n := range members {
			shared += n.Stats().Shared
		}
	}
	require.Positive(t, shared, "transactions that committed in a shared vote")
}
