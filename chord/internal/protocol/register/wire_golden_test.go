package register

import (
	"fmt"
	"testing"

	"github.com/chord-plugin/chord-plugin/internal/testutil/wiretest"
)

// adjustGoldenValue makes a filled value valid: its lineage is in descending order, and the cell
// to which it can be reverted is older and has no tags.
func adjustGoldenValue(v *Value) {
	if !v.Hidden {
		v.Shown = 0
	}
	if v.Lineage[0].Write.Less(v.Lineage[1].Write) {
		v.Lineage[0], v.Lineage[1] = v.Lineage[1], v.Lineage[0]
	}
	if v.Undo == nil {
		v.Tags = nil
		return
	}
	v.Undo.Accepted.Time >>= 8
	for i := range v.Undo.Value.Lineage {
		v.Undo.Value.Lineage[i].Write.Time >>= 8
	}
	adjustGoldenValue(&v.Undo.Value)
}

// goldenMessage returns the fields of a filled message that one of the given kind carries.
func goldenMessage(kind MessageKind, all *Message) Message {
	m := Message{Kind: kind, Key: all.Key, Epoch: all.Epoch, Round: all.Round, Time: all.Time}
	adjustGoldenValue(&all.Cell.Value)
	for i := range all.Fences {
		all.Fences[i].Drop = FenceDrop{} // TestWireFenceEntry covers the form with a drop
	}
	switch kind {
	case MsgPrepare:
		m.Ballot = all.Ballot
	case MsgPromise:
		m.Ballot, m.Cell, m.Forgot, m.Fences = all.Ballot, all.Cell, all.Forgot, all.Fences
	case MsgAccept:
		m.Ballot, m.Cell, m.Next = all.Cell.Accepted, all.Cell, all.Next
	case MsgOffer:
		m.Ballot, m.Cell, m.Next, m.Base, m.Forgot = all.Cell.Accepted, all.Cell, all.Next, all.Base, all.Forgot
	case MsgDecline:
		m.Ballot, m.Forgot = all.Ballot, all.Forgot
	case MsgAccepted:
		m.Ballot, m.Next = all.Ballot, all.Next
	case MsgRefuse:
		m.Ballot, m.Fences = all.Ballot, all.Fences
	case MsgRead:
		m.Digest = all.Digest
	case MsgCell:
		if m.Digest, m.Cell = all.Digest, all.Cell; m.Digest {
			m.Cell.Value = Value{}
		}
	case MsgForward:
		m.Op, m.Until, m.Timeout, m.Change = all.Op, all.Until, all.Timeout, all.Change
		m.Change.Kind, m.Change.First, m.Change.MayKeepIndex = Put, false, false
	case MsgResult:
		m.Result = all.Result
		m.Result.Token, m.Result.Cell, m.Result.Outcome, m.Result.Answered, m.Result.Owners = 0, nil, Done, 3, 5
		adjustGoldenValue(&m.Result.Value)
	case MsgExpired:
		m.Doubt = all.Doubt
	}
	return m
}

// TestWireMessages fails for a kind of message that has a name but no golden file.
func TestWireMessages(t *testing.T) {
	for kind := MsgPrepare; int(kind) < len(messageNames); kind++ {
		wiretest.Check(t, fmt.Sprintf("message-%02d-%s", uint8(kind), kind), func(f *wiretest.File) {
			codec := wiretest.Appending(AppendMessage, DecodeMessage, func(m *Message) { *m = goldenMessage(kind, m) })
			switch kind {
			case MsgPromise, MsgAccept, MsgOffer, MsgResult:
				// TestWireCell covers each flag of the value that these carry.
				m := wiretest.Fill[Message]()
				codec.Value(f, "filled", goldenMessage(kind, &m))
			case MsgForward:
				codec.Filled(f, "filled")
				codec.Value(f, "plain put", Message{Kind: kind, Key: "key", Change: &Change{Kind: Put, Flags: 7, Data: []byte("data")}})
				codec.Value(f, "put of level 5", Message{Kind: kind, Key: "key", Change: &Change{Kind: Put, MayKeepIndex: true}})
			default:
				codec.Filled(f, "filled")
			}
		})
	}
}

func TestWireCell(t *testing.T) {
	wiretest.Check(t, "cell", func(f *wiretest.File) {
		codec := wiretest.Appending(AppendCell, DecodeCell, func(c *Cell) { adjustGoldenValue(&c.Value) })
		codec.Filled(f, "filled")
		codec.Value(f, "zero", Cell{})
	})
}

func TestWireFenceEntry(t *testing.T) {
	wiretest.Check(t, "fence-entry", func(f *wiretest.File) {
		wiretest.Appending(AppendFenceEntry, DecodeFenceEntry, nil).Filled(f, "with a drop")
		wiretest.Appending(AppendFenceEntry, DecodeFenceEntry, func(e *FenceEntry) { e.Drop = FenceDrop{} }).Filled(f, "plain")
	})
}

// TestWireRecords pins the records that are sent as the data of a value.
func TestWireRecords(t *testing.T) {
	wiretest.Check(t, "records", func(f *wiretest.File) {
		wiretest.Appending(AppendSession,
			func(b []byte) (Session, error) { return SessionOf(&Value{Live: true, Data: b}) },
			func(s *Session) { s.State = SessionLive },
		).Filled(f, "session")
		wiretest.Appending(AppendStatus,
			func(b []byte) (Status, error) { return StatusOf(&Value{Live: true, Data: b}) },
			func(s *Status) { s.State, s.Beats = Committed, 0 }, // Beats is sent as the flags of the value
		).Filled(f, "transaction status")
	})
}

// TestWireNumbers pins the constants that are sent as numbers.
func TestWireNumbers(t *testing.T) {
	wiretest.Check(t, "numbers", func(f *wiretest.File) {
		f.Text("kinds of change", fmt.Sprintf("%d", []Kind{Identity, Put, Delete, Pop, Place, Resolve, Nudge, Commit, Abort, Release, Renew, End, Beat}))
		f.Text("outcomes", fmt.Sprintf("%d", []Outcome{Done, Refused, NoQuorum, Unknown, Overloaded, Drifted, Held, Oversized, Fenced}))
		f.Text("states of a session", fmt.Sprintf("%d", []SessionState{SessionLive, SessionEnded}))
		f.Text("states of a transaction", fmt.Sprintf("%d", []State{Pending, Committed, Aborted}))
	})
}
