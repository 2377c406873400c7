package extension

import (
	"context"
	"errors"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A StandbyRelay carries the reads of standby servers to the agent of the active server. Only that agent knows which
// writes it may still revert.
type StandbyRelay interface {
	// AskAgent sends a read to the named node, which may be a client node. ctx needs a deadline.
	AskAgent(ctx context.Context, name string, read *StandbyRead) (*StandbyReply, error)
	// AnswerStandbys sets the function that answers the reads which arrive at this node.
	AnswerStandbys(answer func(context.Context, *StandbyRead) *StandbyReply)
}

// ErrAnswersNoStandbys is the error of AskAgent for a node that lacks that function, as all nodes of 0.7.0 do.
var ErrAnswersNoStandbys = errors.New("it does not answer the reads of standby servers")

// A StandbyRead asks for a key or for the names in a folder. Keys are relative to the prefix of the cluster.
type StandbyRead struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`
	// Session holds the active server's lock. The agent answers only while it does.
	Session string
	// Key is the folder if List is set. After and Limit are as in hosting.Store.List.
	Key   string
	List  bool
	After string
	Limit int
	// Tx identifies the snapshot of a transaction, or is 0. Begins is set until a read has been answered from it.
	Tx     uint64
	Begins bool
	// Ended names snapshots that are no longer needed.
	Ended []uint64
}

// A StandbyReply is the result of a StandbyRead.
type StandbyReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`
	// Message is set if the read has failed. The Code is LockLost if the session no longer makes the server active.
	Code    backend.Code
	Message string
	Found   bool
	Value   []byte
	// More is set if Names has been cut short to fit a message.
	Names []string
	More  bool
}
