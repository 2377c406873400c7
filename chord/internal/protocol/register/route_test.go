package register

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// expire returns the last Forward to its sender, from an owner whose clock shows at, and returns the next request.
func (a *harness) expire(at uint64) Envelope {
	asked := a.sent[len(a.sent)-1]
	a.do(func() {
		a.Step(a.now, asked.To, &Message{Kind: MsgExpired, Key: "k", Epoch: 1, Round: asked.Msg.Round, Time: at})
	})
	return a.sent[len(a.sent)-1]
}

// The owners here ignore keepBit, as those of 0.6.0 do.
func TestHandedBackChangeGoesToTheNextOwner(t *testing.T) {
	a := newHarness(t, Config{Self: 77})
	a.submit(1, Change{Kind: Put})
	require.Equal(t, a.peers[0], a.sent[0].To)
	require.Zero(t, a.sent[0].Msg.Round&keepBit)
	for _, owner := range a.peers[1:] {
		next := a.expire(wall)
		require.Equal(t, MsgForward, next.Msg.Kind)
		require.Equal(t, owner, next.To)
		require.NotZero(t, next.Msg.Round&keepBit)
	}
	require.Equal(t, MsgPrepare, a.expire(wall).Msg.Kind)
}

func TestChangeWhoseWindowClosedGoesToThePrimaryAgain(t *testing.T) {
	a := newHarness(t, Config{Self: 77})
	a.submit(1, Change{Kind: Put})
	next := a.expire(a.sent[0].Msg.Until)
	require.Equal(t, MsgForward, next.Msg.Kind)
	require.Equal(t, a.peers[0], next.To)
}

func TestChangeIsHandedBackOnlyOnce(t *testing.T) {
	for round, want := range map[uint64]MessageKind{5: MsgExpired, 5 | keepBit: MsgOffer} {
		a := newHarness(t, Config{})
		a.SetSlow([]ring.Node{a.cfg.Self}) // so it is not the primary
		rival := Ballot{Time: wall - 1, Node: a.peers[0]}
		a.disk.byKey["k"] = Cell{Accepted: rival, Value: Value{Live: true, Lineage: []Past{{Write: rival, Op: rival}}}}
		forward := Message{Kind: MsgForward, Key: "k", Epoch: 1, Round: round, Time: wall, Change: &Change{Kind: Put}}
		forward.Op, forward.Until = OpID{Time: wall, Node: 77}, wall+ticks(time.Second)
		a.do(func() { a.Step(a.now, 77, &forward) })
		require.Equal(t, want, a.sent[0].Msg.Kind)
	}
}
