package vote

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Kind is the type of a Message. Kinds are sent over the wire and stored, so their values never change meaning.
type Kind uint8

// The kinds of message.
const (
	// MsgVote asks for a vote on Bundle. It is never resent or duplicated.
	MsgVote Kind = 1 + iota
	// MsgVoted reports that the vote is durable.
	MsgVoted
	// MsgRefused refuses the vote for good. Time and Forgot tell what later bundles must exceed.
	MsgRefused
	// MsgClose reports the outcome, Committed. If Key is set, the sender wants a MsgClosed.
	MsgClose
	// MsgClosed reports that the member has no vote and never will.
	MsgClosed
	// MsgAsk asks for a member's Position. Key is the vote's anchor.
	MsgAsk
	// MsgPosition answers MsgAsk. During a forced removal, Status is the ballot of the member's cell of the
	// status, if it has one, and Committed is that cell's outcome.
	MsgPosition
	// MsgRepair brings a committed Bundle to a member that did not vote.
	MsgRepair
	// MsgPoll asks which of the votes in Ballots the member has closed, and MsgPolled names those.
	MsgPoll
	MsgPolled
	// MsgDiscard reports that nobody needs the receipts of Ballots anymore.
	MsgDiscard
	// MsgReceipt is the stored form of a receipt, and is never sent. Its Bundle has no claims.
	MsgReceipt
)

// Position is what a member knows of a bundle.
type Position uint8

// The positions.
const (
	// Voted means that the member's vote is open.
	Voted Position = 1 + iota
	// Applied means that the member holds the bundle's receipt, one of its cells, or a cell that is built on it.
	Applied
	// NoVote means that the member has no open vote and never will.
	NoVote
)

// Message holds every message between members. Kind determines which fields are used.
type Message struct {
	Kind Kind
	// Epoch is the sender's epoch, or the bundle's if there is one.
	Epoch uint64
	// Ballot identifies the transaction. Its node is the coordinator.
	Ballot register.Ballot

	Bundle    *Bundle
	Key       string
	Committed bool
	Time      uint64
	Forgot    register.Ballot
	Position  Position
	Status    register.Ballot
	Ballots   []register.Ballot
}

// Bundle is a transaction as the members vote on it.
type Bundle struct {
	// Members lists the coordinator and the owners of the keys, sorted.
	Members []ring.Node
	// Scope is nil if every member of the ring owns every key.
	Scope  *Scope
	Fences []register.Fence
	// Claims have distinct keys, and at least one has a value. With a scope, a member gets only the claims on
	// the keys that it owns, so they may all be reads, and the coordinator may have none.
	Claims []register.Claim
}

// keys returns the key of each claim.
func (b *Bundle) keys() []string {
	keys := make([]string, len(b.Claims), len(b.Claims)+1) // with room for issuerKey or promiseKey
	for i := range b.Claims {
		keys[i] = b.Claims[i].Key
	}
	return keys
}

// writesUnder reports whether the bundle writes a key with the given prefix.
func (b *Bundle) writesUnder(prefix string) bool {
	return slices.ContainsFunc(b.Claims, func(c register.Claim) bool { return c.Value != nil && strings.HasPrefix(c.Key, prefix) })
}
