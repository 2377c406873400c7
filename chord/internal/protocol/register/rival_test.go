package register

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Votes preempt a distant owner's rounds just as a nearer proposer does.
func TestCommittedVoteResolvesChange(t *testing.T) {
	for name, commit := range map[string]func(a *harness, cell *Cell){
		"repaired": func(a *harness, cell *Cell) { a.Repair(a.now, "k", cell) },
		"released": func(a *harness, cell *Cell) {
			claim := &Claim{Key: "k", Value: &cell.Value}
			a.Hold(cell.Accepted, claim)
			a.Release(a.now, cell.Accepted, claim, true)
		},
	} {
		a := newHarness(t, Config{})
		a.SetSlow([]ring.Node{a.cfg.Self})
		a.submit(1, Change{Kind: Put}) // the offers get no reply
		a.sent = nil

		vote := Ballot{a.Clock() + 2, a.peers[0]}
		cell := Cell{Accepted: vote, Value: Value{Live: true, Lineage: []Past{{Write: vote, Op: OpID{vote.Time - 1, vote.Node}}, lineageOrigin}}}
		a.do(func() { commit(a, &cell) })
		a.after(a.cfg.Attempt)
		a.after(50 * time.Millisecond)
		require.True(t, slices.ContainsFunc(a.sent, func(env Envelope) bool { return env.Msg.Kind == MsgForward }), name)
	}
}
