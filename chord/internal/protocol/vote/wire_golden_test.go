package vote

import (
	"fmt"
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/wiretest"
)

var (
	sampleBallot = register.Ballot{Time: 0x1234567890ab, Node: 0xa1a2a3a4a5a6a7a8}
	sampleStatus = status{committed: true, epoch: 300, key: "key", members: []ring.Node{1, 2, sampleBallot.Node}}
)

// sampleMessages returns a message of each kind, in order, and then a vote with a scope.
// The tests of package register cover the fields of a cell.
func sampleMessages() []Message {
	older := func(by uint64) register.Ballot {
		return register.Ballot{Time: sampleBallot.Time - by, Node: ring.Node(by)}
	}
	lineage := []register.Past{{Write: sampleBallot, Op: older(1)}, {Write: older(2)}}
	bundle := &Bundle{
		Members: []ring.Node{1, 2, sampleBallot.Node},
		Fences:  []register.Fence{{Key: "lock", Token: 400}, {Key: "other lock", Token: 1 << 63}},
		Claims: []register.Claim{
			{Key: "written", Base: older(3), Value: &register.Value{Live: true, Data: []byte("data"), Flags: 7, Create: 500, Lineage: lineage}},
			{Key: "read", Base: older(4)},
			{Key: register.SessionKey("id"), Session: true},
		},
	}
	scope := &Scope{Layout: 0xb1b2b3b4b5b6b7b9, Groups: []uint64{3, 6}, Absent: 2}
	messages := []Message{
		{Kind: MsgVote, Bundle: bundle},
		{Kind: MsgVoted},
		{Kind: MsgRefused, Time: sampleBallot.Time + 1, Forgot: older(5)},
		{Kind: MsgClose, Committed: true, Key: "written"},
		{Kind: MsgClosed},
		{Kind: MsgAsk, Key: "written"},
		{Kind: MsgPosition, Position: NoVote, Status: older(6), Committed: true},
		{Kind: MsgRepair, Bundle: bundle},
		{Kind: MsgPoll, Ballots: []register.Ballot{older(7), older(8)}},
		{Kind: MsgPolled, Ballots: []register.Ballot{older(7)}},
		{Kind: MsgDiscard, Ballots: []register.Ballot{older(8)}},
		{Kind: MsgReceipt, Bundle: &Bundle{Members: bundle.Members, Scope: scope, Claims: []register.Claim{}}},
		{Kind: MsgVote, Bundle: &Bundle{Members: bundle.Members, Scope: scope, Claims: bundle.Claims[1:]}},
	}
	for i := range messages {
		messages[i].Epoch, messages[i].Ballot = 300, sampleBallot
	}
	return messages
}

// TestWireMessages also pins the form in which a vote is stored, which is its MsgVote.
func TestWireMessages(t *testing.T) {
	codec := wiretest.Appending(AppendMessage, func(b []byte) (Message, error) {
		m, err := DecodeMessage(b)
		if err != nil {
			return Message{}, err
		}
		return *m, nil
	}, nil)
	wiretest.Check(t, "messages", func(f *wiretest.File) {
		for i, name := range [MsgReceipt + 1]string{"vote", "voted", "refused", "close", "closed", "ask", "position", "repair", "poll", "polled", "discard", "receipt", "vote with a scope"} {
			codec.Value(f, name, sampleMessages()[i])
		}
		codec.Value(f, "close after an abort", Message{Kind: MsgClose, Ballot: sampleBallot})
		codec.Value(f, "position without a status", Message{Kind: MsgPosition, Ballot: sampleBallot, Position: Voted})
		f.Text("positions", fmt.Sprintf("%d", []Position{Voted, Applied, NoVote}))
	})
}

func TestWireStatus(t *testing.T) {
	codec := wiretest.Appending(appendStatus, func(b []byte) (status, error) { return statusOf(&register.Value{Live: true, Data: b}) }, nil)
	wiretest.Check(t, "status", func(f *wiretest.File) {
		f.Text("key", fmt.Sprintf("%q", statusKey(sampleBallot)))
		aborted := sampleStatus
		aborted.committed = false
		codec.Value(f, "committed", sampleStatus)
		codec.Value(f, "aborted", aborted)
		aborted.layout = 0xb1b2b3b4b5b6b7b9
		codec.Value(f, "with a scope", aborted)
	})
}
