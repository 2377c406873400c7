package register

import (
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// MessageKind is the type of a Message. Kinds are sent over the wire, so their values never change meaning.
type MessageKind uint8

// The kinds of message. Each request is followed by its replies.
const (
	// MsgPrepare asks an acceptor to promise Ballot.
	MsgPrepare MessageKind = 1 + iota
	// MsgPromise promises Ballot and reports the accepted Cell. It includes Forgot if the cell is missing
	// or tagged, and the Fences that outdate the cell's tags.
	MsgPromise
	// MsgAccept asks an acceptor to accept Cell at its ballot, and to promise Next. It is never resent and
	// the transport never duplicates it, so a MsgRefuse proves that it was never accepted.
	MsgAccept
	// MsgAccepted reports that the cell at Ballot is durable, and that Next is promised unless it is zero.
	MsgAccepted
	// MsgRefuse rejects a Prepare, an Accept or an Offer. Either Ballot is the current promise, or Fences
	// holds the entry that outdates the value's tags. With neither, the acceptor's disk has no room for the value.
	MsgRefuse
	// MsgRead requests the accepted cell, or only its ballot if Digest is set.
	MsgRead
	// MsgCell answers a Read.
	MsgCell
	// MsgForward asks an owner to run Change as operation Op, using only ballots up to Until. It is never
	// resent or duplicated.
	MsgForward
	// MsgResult answers a Forward with a Result.
	MsgResult
	// MsgExpired answers a Forward whose window closed before the operation ended. Doubt reports whether
	// the change may have been sent to acceptors.
	MsgExpired
	// MsgStale reports that the request came from an older epoch than the receiver's.
	MsgStale
	// MsgDrift reports that the requester's clock is too far ahead.
	MsgDrift
	// MsgOffer is an Accept whose ballot lacks only the receiver's promise. The other promises reported the
	// cell accepted at Base or, if Base is zero, no cell. The value's lineage then begins at Forgot. Like an
	// Accept, an Offer is sent at most once.
	MsgOffer
	// MsgDecline rejects the Offer at Ballot, because the acceptor holds another cell or has forgotten more.
	// It includes Forgot.
	MsgDecline
)

var messageNames = [...]string{
	MsgPrepare: "prepare", MsgPromise: "promise", MsgAccept: "accept", MsgAccepted: "accepted", MsgRefuse: "refuse",
	MsgRead: "read", MsgCell: "cell", MsgForward: "forward", MsgResult: "result", MsgExpired: "expired",
	MsgStale: "stale", MsgDrift: "drift", MsgOffer: "offer", MsgDecline: "decline",
}

func (k MessageKind) String() string {
	if int(k) < len(messageNames) && messageNames[k] != "" {
		return messageNames[k]
	}
	return fmt.Sprintf("message %d", uint8(k))
}

// Message holds every message between shards in one flat struct. Kind determines which fields are used.
type Message struct {
	Kind MessageKind
	Key  string
	// Epoch is the epoch of the sender's configuration.
	Epoch uint64
	// Round is the request number that the requester chose. Replies repeat it.
	Round uint64
	// Time is the sender's clock.
	Time uint64
	// Ballot depends on Kind.
	Ballot Ballot
	// Next is the ballot to promise along with an Accept; see MsgAccept.
	Next Ballot
	// Base is the ballot of the cell that an offered value is built on; see MsgOffer.
	Base Ballot
	// Digest means that the cell's value is omitted.
	Digest bool
	// Cell is the accepted or proposed cell.
	Cell Cell
	// Forgot bounds the ballots and stamps of all cells that the acceptor once accepted and no longer
	// stores.
	Forgot Ballot
	// Fences is used by MsgPromise and MsgRefuse.
	Fences []FenceEntry
	// Op, Until, Timeout and Change are used by MsgForward, for which Change is never nil. Change and
	// Result are pointers because most messages have neither.
	Op      OpID
	Until   uint64
	Timeout time.Duration
	Change  *Change
	// Doubt is used by MsgExpired.
	Doubt bool
	// Result is used by MsgResult, for which it is never nil. Its token is not sent.
	Result *Result
}

// Writes reports whether the message asks its receiver to make something durable.
func (m *Message) Writes() bool {
	return m.Kind == MsgPrepare || m.Kind == MsgAccept || m.Kind == MsgOffer || m.Kind == MsgForward
}

// Size returns the approximate number of data bytes in the message.
func (m *Message) Size() int {
	n := m.Cell.Value.Size()
	if m.Change != nil {
		n += len(m.Change.Data)
	}
	return n
}

// newest returns the newest timestamp that a request makes its receiver store.
func (m *Message) newest() uint64 {
	return max(m.Ballot.Time, m.Next.Time, m.Cell.Accepted.Time, m.Cell.Value.Write().Time, m.Op.Time)
}

// Envelope is a message with its recipient.
type Envelope struct {
	To  ring.Node
	Msg Message
}

// Write is a record to persist: a cell, or the shard's mark.
type Write struct {
	// Seq numbers the writes of a shard from 1, in order.
	Seq uint64
	// Key and Cell give the cell that this acceptor has now accepted.
	Key  string
	Cell Cell
	// Drop removes the key's cell.
	Drop bool
	// Mark, when not nil, is written instead of a cell.
	Mark *Mark
}

// Mark is the state that a shard persists in addition to its cells.
type Mark struct {
	// HighWater bounds every ballot that the node has issued and every promise that it has made. After a
	// restart, the shard knows that it made no promise above it.
	HighWater uint64
}

// Ready is the output of a Shard. Writes must be persisted in order. Messages and Results may be delivered
// immediately, even before the writes are durable, because the shard holds back anything that depends on a
// write until Synced reports that write.
type Ready struct {
	// Drop is set when the shard has learned of a later step in dropping a fence. It must be durable before
	// Writes and all later writes, which may again come from a lock's former holder.
	Drop     *FenceEntry
	Writes   []Write
	Messages []Envelope
	Results  []Result
	// Newer lists nodes that have a newer configuration than this shard. The node should obtain that
	// configuration and pass it to the shard.
	Newer []ring.Node
	// Learned holds the fence entries from messages that were new to this shard. The node should pass them
	// to its other shards and persist them.
	Learned []FenceEntry
	// Unsealed lists locks whose fences block an operation until they are sealed. The node should complete
	// those fences. The operation retries by itself.
	Unsealed []string
	// Refused lists the Accepts that were rejected because of a fence. Fenced lists the operations of local
	// callers that failed for that reason.
	Refused, Fenced []Refusal
}

// Refusal describes a rejected write of a former lock holder.
type Refusal struct {
	// Key is the written key, From is the proposer, and Fence is the fence that the write carried. InForce
	// is the newer token, or 0 if it is not known.
	Key     string
	From    ring.Node
	Fence   Fence
	InForce uint64
}

// Empty reports whether there is nothing to do.
func (r *Ready) Empty() bool {
	return r.Drop == nil && len(r.Writes) == 0 && len(r.Messages) == 0 && len(r.Results) == 0 && len(r.Newer) == 0 &&
		len(r.Learned) == 0 && len(r.Unsealed) == 0 && len(r.Refused) == 0 && len(r.Fenced) == 0
}
