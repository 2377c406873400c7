package register

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// The scripts of chord/internal/protocol/vote check that holds keep transactions serializable.

var voteBallot = Ballot{wall + 10, 1}

// writeClaim returns the claim of a vote at voteBallot that creates key.
func writeClaim(key string) *Claim {
	return &Claim{Key: key, Value: &Value{Live: true, Data: []byte("vote"), Lineage: []Past{{voteBallot, OpID{wall + 9, 1}}, {}}}}
}

// receiveAccept gives the shard a peer's Accept at the given time.
func (a *harness) receiveAccept(key string, time uint64, data []byte) {
	b := Ballot{time, a.peers[0]}
	cell := Cell{Accepted: b, Value: Value{Live: true, Data: data, Lineage: []Past{{b, b}}}}
	a.do(func() {
		a.Step(a.now, b.Node, &Message{Kind: MsgAccept, Key: key, Epoch: 1, Time: time, Ballot: b, Cell: cell})
	})
}

// objection returns the objection to a vote on top of the shard's cell.
func (a *harness) objection(c *Claim) Objection {
	have, _ := a.Peek(c.Key)
	c.Base = have.Accepted
	return a.Check(a.now, Ballot{wall + 1000, 1}, c, &have)
}

func TestRequestsThatWaitForVotesAreLimited(t *testing.T) {
	for name, size := range map[string]int{"by number": 1, "by size": maxHeldBytes / 4} {
		t.Run(name, func(t *testing.T) {
			a, c, data := newHarness(t, Config{MaxWaiting: 6}), &Claim{Key: "k"}, make([]byte, size)
			for round := range uint64(2) { // a release makes room again
				a.sent, a.got = nil, nil
				a.Hold(voteBallot, c)
				for i := range uint64(10) {
					a.receiveAccept("k", wall+10*round+i, data)
				}
				a.do(func() { a.Adopt(a.now, 1, 1, "k", Cell{Accepted: Ballot{wall + 100, 1}, Value: Value{Data: data}}) })
				require.Empty(t, a.sent)
				require.Equal(t, []Result{{Token: 1, Outcome: Overloaded}}, a.got)
				a.do(func() { a.Release(a.now, voteBallot, c, true) })
				require.Len(t, a.sent, min(6, maxHeldBytes/size))
			}
		})
	}
}

func TestReadersShareAKeyUntilAWriteWaits(t *testing.T) {
	a, c := newHarness(t, Config{}), &Claim{Key: "k"}
	for range 2 {
		require.Zero(t, a.objection(c))
		a.Hold(voteBallot, c)
	}
	require.Equal(t, KeyHeld, a.objection(writeClaim("k")))
	a.receiveAccept("k", wall, nil)
	for range 2 {
		require.Equal(t, KeyHeld, a.objection(c))
		require.Empty(t, a.sent)
		a.do(func() { a.Release(a.now, voteBallot, c, true) })
	}
	require.Equal(t, MsgAccepted, a.sent[0].Msg.Kind)
	require.Zero(t, a.objection(c))
}

func TestOwnStaleReadDoesNotWaitForVote(t *testing.T) {
	a := newHarness(t, Config{})
	a.Hold(voteBallot, writeClaim("k"))
	a.do(func() { a.Read(a.now, 1, "k", true, 0) })
	require.Len(t, a.got, 1)
	require.Equal(t, Done, a.got[0].Outcome)
}

func TestVotesYieldToAProposerThatLost(t *testing.T) {
	// race has an Accept at the given time wait for a vote.
	race := func(a *harness, key string, time uint64, committed bool) {
		c := writeClaim(key)
		a.Hold(voteBallot, c)
		a.receiveAccept(key, time, nil)
		a.do(func() { a.Release(a.now, voteBallot, c, committed) })
	}
	a := newHarness(t, Config{})
	race(a, "aborted", wall, false)
	race(a, "built on the vote", wall+20, true)
	race(a, "retried", wall, true)
	race(a, "abandoned", wall, true)
	require.Zero(t, a.objection(writeClaim("aborted")))
	require.Zero(t, a.objection(writeClaim("built on the vote")))
	require.Zero(t, a.objection(&Claim{Key: "retried"}), "a reader preempts nothing")

	require.Equal(t, KeyHeld, a.objection(writeClaim("retried")))
	a.receiveAccept("retried", wall+20, nil)
	require.Zero(t, a.objection(writeClaim("retried")))

	require.Equal(t, KeyHeld, a.objection(writeClaim("abandoned")))
	a.now.Mono += a.cfg.Attempt
	require.Zero(t, a.objection(writeClaim("abandoned")))

	for i := range 2 * maxYielded {
		race(a, fmt.Sprint(i), wall, true)
		require.LessOrEqual(t, len(a.held.yielded), maxYielded)
	}
}
