package vote

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// requireStored checks the data that each of nodes has on its disk.
func requireStored(t *testing.T, key, want string, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		require.Equal(t, want, string(n.stored(key).Value.Data), "%s at %s", key, n.name)
	}
}

// requireNoStatus checks that no member stores a status.
func requireNoStatus(t *testing.T, w *world) {
	t.Helper()
	for _, n := range w.members() {
		require.Empty(t, n.statuses(), n.name)
	}
}

// hop lets a millisecond pass, and delivers the messages that are in flight but none of those that they cause.
func (w *world) hop() {
	w.now += time.Millisecond
	for range len(w.inFlight) {
		w.deliverNext(func(*packet) bool { return true })
	}
	for _, n := range w.nodes {
		n.eachShard(func(s *register.Shard) { s.Tick(n.Now()) })
		n.Tick()
		n.work()
	}
}

func TestUnanimousVoteTakesOneRoundTrip(t *testing.T) {
	for members := 1; members <= ring.MaxReplicas; members++ {
		w := newWorld(t, members)
		k, j := w.key(w.A), w.key(w.A)
		o := w.A.commit(read(k), write(k, "1"), write(j, "2"))
		w.hop()
		w.hop()
		require.Equal(t, register.Done, o.outcome)
		w.hop()
		requireStored(t, k, "1", w.members()...)
		requireStored(t, j, "2", w.members()...)
		require.Equal(t, 3*(members-1), w.sent)
		require.Equal(t, Stats{Unanimous: 1}, w.A.Stats())
		require.NoError(t, w.verdict())
	}
}

func TestVoteIsSyncedBeforeItCounts(t *testing.T) {
	for slow := range 3 {
		w := newWorld(t, 3)
		k := w.key(w.A)
		w.A.commit(write(k, "0")) // so that the marks are durable
		w.exchange(w.A, w.B, w.C)
		w.nodes[slow].stalled = true
		o := w.A.commit(write(k, "1"))
		w.exchange(w.A, w.B, w.C)
		require.Zero(t, o.outcome)
		w.nodes[slow].stalled = false
		w.exchange(w.A, w.B, w.C)
		require.Equal(t, register.Done, o.outcome)
	}
}

func TestMajorityCommitsThroughStatus(t *testing.T) {
	for name, fault := range map[string]func(c *node){
		"refuses":     func(c *node) { c.full = true },
		"is down":     func(c *node) { c.down = true },
		"has stalled": func(c *node) { c.stalled = true },
	} {
		t.Run("one member "+name, func(t *testing.T) {
			w := newWorld(t, 3)
			k := w.key(w.A)
			fault(w.C)
			o := w.A.commit(write(k, "1"))
			w.exchange(w.A, w.B, w.C)
			w.wait(w.A, w.B)
			require.Equal(t, register.Done, o.outcome)
			require.Equal(t, uint64(1), w.A.Stats().ByStatus)
			requireStored(t, k, "1", w.A, w.B)
			require.Equal(t, w.C.stalled, len(w.A.statuses()) == 1, "the status is kept only for a member that may have voted")
			require.NoError(t, w.verdict())
			requireStored(t, k, "1", w.C)
		})
	}
}

// Each of two rivals refuses the other's bundle. Their keys must not stay held until the slow member decides.
func TestSlowMemberDoesNotBreakTie(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	for _, n := range []*node{w.A, w.B} { // so that the marks are durable
		n.commit(write(k, "0"))
		w.exchange(w.A, w.B, w.C)
	}
	w.C.slow, w.C.stalled = true, true
	first, second := w.A.commit(write(k, "1")), w.B.commit(write(k, "2"))
	w.exchange(w.A, w.B)
	require.Equal(t, register.Held, first.outcome)
	require.Equal(t, register.Held, second.outcome)

	again := w.A.commit(write(k, "1"))
	w.exchange(w.A, w.B)
	require.Equal(t, register.Done, again.outcome)
	require.NoError(t, w.verdict())
}

func TestVoteWaitsForSlowMemberThatItNeeds(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.B.down, w.C.slow = true, true
	o := w.A.commit(write(k, "1"))
	w.exchange(w.A, w.C)
	require.Equal(t, register.Done, o.outcome)
	require.NoError(t, w.verdict())
}

func TestMemberThatRefusedIsRepaired(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.A.put(k, "1")
	w.run(w.A, w.B)
	w.lose(w.A, w.C)
	for _, data := range []string{"2", "3"} {
		w.A.commit(read(k), write(k, data))
		w.run(w.A, w.B, w.C)
		requireStored(t, k, data, w.A, w.B, w.C)
	}
	require.Equal(t, Stats{ByStatus: 1, Unanimous: 1}, w.A.Stats())
	requireNoStatus(t, w)
}

func TestCoordinatorLearnsTheFloorOfRestartedMembers(t *testing.T) {
	w := newWorld(t, 3)
	k, j, _, sameShard := w.key(w.A), w.key(w.A), w.key(w.A), w.key(w.A)
	w.A.commit(write(k, "1"), write(j, "1"))
	w.exchange(w.A, w.B, w.C)
	w.B.restart()
	w.C.restart()
	for _, want := range []register.Outcome{register.Held, register.Done} {
		o := w.A.commit(write(k, "2"), write(sameShard, "2"))
		w.exchange(w.A, w.B, w.C)
		require.Equal(t, want, o.outcome)
	}
	require.Equal(t, Stats{Aborted: 1, Unanimous: 2}, w.A.Stats())
	requireNoStatus(t, w)
}

func TestOneOfTwoRivalsCommits(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	first, second := w.A.commit(read(k), write(k, "1")), w.B.commit(read(k), write(k, "2"))
	w.run(w.A, w.B, w.C)
	require.Equal(t, register.Done, first.outcome)
	require.Equal(t, register.Held, second.outcome)
	require.NoError(t, w.verdict())
}

func TestRequestsForOneKeyTakeTurns(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.A.commit(write(k, "1"))
	stale, canceled := w.A.commit(read(k), write(k, "stale")), w.A.commit(write(k, "canceled"))
	w.A.commit(write(k, "2"))
	w.A.commit(write(k, "3"))
	w.A.Cancel(canceled.request)
	w.exchange(w.A, w.B, w.C)
	require.Equal(t, register.Refused, stale.outcome)
	require.Equal(t, register.NoQuorum, canceled.outcome)
	require.Equal(t, Stats{Unanimous: 3, Shared: 2}, w.A.Stats())
	requireStored(t, k, "3", w.A, w.B, w.C)
	require.NoError(t, w.verdict())
}

func TestWaitForAnotherVoteIsBounded(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.A.commitUnclosed(write(k, "1"))
	o := w.B.commit(write(k, "2"))
	w.wait(w.B)
	require.Equal(t, register.Held, o.outcome)
	require.NoError(t, w.verdict())
}

func TestCanceledVoteContinues(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	o := w.A.commit(write(k, "1"))
	w.A.Cancel(o.request)
	require.Equal(t, register.Unknown, o.outcome)
	w.exchange(w.A, w.B, w.C)
	requireStored(t, k, "1", w.A, w.B, w.C)
}

func TestDeletingMissingKeysCommits(t *testing.T) {
	w := newWorld(t, 3)
	k, j := w.key(w.A), w.key(w.A)
	w.A.commitUnclosed(write(k, ""), write(j, ""))
	require.Zero(t, w.A.peek(k).Stamp(), "hosts see no change")
	require.NoError(t, w.verdict())
}

func TestNoVoteIsStarted(t *testing.T) {
	for name, prepare := range map[string]func(w *world){
		"with a full disk":       func(w *world) { w.A.full = true },
		"without a majority":     func(w *world) { w.B.down, w.C.down = true, true },
		"with an outdated fence": func(w *world) { w.fence(w.A) },
		"in a joint epoch":       func(w *world) { w.reconfigure(w.joint([]*node{w.D}), w.A) },
		"during a restore":       func(w *world) { w.reconfigure(w.conf().Restore("snapshot"), w.A) },
		"at a former member": func(w *world) {
			w.reconfigure(w.joint(nil, w.A))
			w.reconfigure(w.conf().Finish(false), w.A)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			k := w.key(w.A)
			prepare(w)
			require.Equal(t, register.NoQuorum, w.A.commit(fenced, write(k, "1")).outcome)
			require.Zero(t, w.sent)
		})
	}
}

func TestNoVoteIsStartedAfterItsTerm(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	term := w.A.shard(k).Term()
	w.reconfigure(w.conf().Restore("snapshot"), w.A)
	w.reconfigure(w.conf().Restore(""), w.A)
	o := w.A.commit(write(k, "1"), func(o *operation, _ *register.Batch) { o.request.Term = term })
	require.Equal(t, register.NoQuorum, o.outcome)
}

func TestRenewalsAndVotesDoNotDisturbEachOther(t *testing.T) {
	w := newWorld(t, 3)
	k, j, s := w.key(w.A), w.key(w.A), w.session(w.C)
	w.A.commitUnclosed(needs(s), write(k, "1"))
	renewal := w.C.renew(s)
	w.exchange(w.B, w.C) // so that the members hold different cells of the session
	require.Equal(t, register.Done, renewal.outcome)
	w.lose(w.C, w.A)
	w.A.commitUnclosed(needs(s), write(j, "1"))
	require.Equal(t, Stats{Unanimous: 2}, w.A.Stats())

	end := w.C.endSession(s)
	w.run(w.A, w.B, w.C)
	require.Zero(t, end.outcome, "the end waits for the votes")
	require.NoError(t, w.verdict())
	require.Equal(t, register.Refused, w.C.commit(needs(s), write(k, "2")).outcome)
}

// TestChangesAreNotStarved keeps a key held without a gap, by the transactions of one coordinator.
func TestChangesAreNotStarved(t *testing.T) {
	put := func(n *node, key string) *operation { return n.put(key, "put") }
	for name, c := range map[string]struct {
		use    func(key string) step
		change func(n *node, key string) *operation
	}{
		"a put by readers":                   {read, put},
		"a put by writers":                   {func(key string) step { return write(key, "vote") }, put},
		"a get by writers":                   {func(key string) step { return write(key, "vote") }, (*node).get},
		"the end of a session by its voters": {needs, (*node).endSession},
	} {
		for _, members := range []int{3, 5} {
			for caller := range 2 {
				t.Run(fmt.Sprintf("%s/%d members/at %c", name, members, 'A'+caller), func(t *testing.T) {
					w := newWorld(t, members)
					key := w.key(w.nodes[caller])
					if strings.Contains(name, "session") {
						key = w.session(w.nodes[caller])
					}
					var o *operation
					for i := 0; i < 2000 && (o == nil || o.outcome == 0); i++ {
						w.A.commit(c.use(key), write(fmt.Sprint("other", i), "1"))
						if w.hop(); i == 5 {
							o = c.change(w.nodes[caller], key)
						}
					}
					require.Equal(t, register.Done, o.outcome)
					w.heal()
					after := w.A.commit(write(key, "after"))
					w.run(w.members()...)
					require.Equal(t, register.Done, after.outcome)
				})
			}
		}
	}
}

func TestOpenVotesAreLimited(t *testing.T) {
	for name, c := range map[string]struct{ size, most int }{
		"by number": {1, MaxOpen},
		"by size":   {register.MaxBatchData - 1000, MaxOpenBytes / register.MaxBatchData},
	} {
		t.Run(name, func(t *testing.T) {
			w, data := newWorld(t, 2), strings.Repeat("x", c.size)
			w.delayed = closes
			for i := range c.most {
				require.Equal(t, i, w.B.Open())
				w.A.commit(write(fmt.Sprint(i), data))
				w.exchange(w.A, w.B)
				w.drop(closes)
			}
			require.Equal(t, register.NoQuorum, w.B.commit(write("as coordinator", "1")).outcome)
			o := w.A.commit(write("as voter", data))
			w.exchange(w.A, w.B)
			require.Equal(t, register.Held, o.outcome)
			require.Equal(t, c.most, w.B.Open())
		})
	}
}

func TestWaitingRequestsAreLimited(t *testing.T) {
	w := newWorld(t, 3)
	k := w.key(w.A)
	w.A.commitUnclosed(write(k, "1"))
	fill := func() {
		for range maxWaiting {
			require.Zero(t, w.B.commit(read(k), write(k, "2")).outcome)
		}
		require.Equal(t, register.NoQuorum, w.B.commit(write(k, "3")).outcome)
	}
	fill()
	w.wait(w.B) // they time out
	fill()
	w.delayed = nothing
	w.deliver(w.A, w.B) // they are refused
	w.B.commit(write(k, "4"))
	fill()
}

func TestCloseAfterShardFailureKeepsTheVote(t *testing.T) {
	w := newWorld(t, 3)
	k, j := w.key(w.A), w.key(w.A)
	w.A.commitUnclosed(write(k, "1"), write(j, "1"))
	w.B.unreadable = j
	_, ok := w.B.shard(j).Peek(j)
	require.False(t, ok)
	w.delayed, w.B.unreadable = nothing, ""
	w.deliver(w.A, w.B)
	w.B.restart()
	w.wait(w.A, w.B)
	requireStored(t, k, "1", w.B)
	requireStored(t, j, "1", w.B)
}
