package mesh

import (
	"context"
	"errors"
	"fmt"
)

// The errors of Send and Call, which wrap them with the peer's ID.
var (
	// ErrNoRoute means that the node is neither connected nor reachable through a relay. Either nothing was
	// sent, or a relay reported that it did not forward the message.
	ErrNoRoute = errors.New("no route to the node")
	// ErrQueueFull means that the connection's queue or the table of pending calls is full. Nothing was
	// sent.
	ErrQueueFull = errors.New("the queue to the node is full")
	// ErrTooLarge means that the message exceeds Config.MaxFrame. Nothing was sent.
	ErrTooLarge = errors.New("the message is too large")
	// ErrConnLost means that the connection broke before the response arrived. The request may or may not
	// have been executed.
	ErrConnLost = errors.New("the connection was lost")
	// ErrNoDeadline means that the context of a Call has no deadline. Nothing was sent.
	ErrNoDeadline = errors.New("a call needs a context with a deadline")
	// ErrClosed means that the mesh is closed or has not been started.
	ErrClosed = errors.New("the mesh is closed")
	// ErrMalformed means that a peer sent an invalid frame or body.
	ErrMalformed = errors.New("malformed")
)

// The RemoteError codes that the mesh itself uses. A handler's own codes must be below CodeReserved.
const (
	// CodeReserved is the first code that belongs to the mesh.
	CodeReserved uint32 = 1<<31 + iota
	// CodeBusy means that the node is at its limit of concurrent calls. The call was not executed.
	CodeBusy
	// CodeNoHandler means that the node has no handler for the call. The call was not executed.
	CodeNoHandler
	// CodeFailed means that the handler returned an error without a code.
	CodeFailed
	// CodeTooLarge means that the response does not fit into a frame.
	CodeTooLarge
	// CodeDeadline means that the handler hit the call's deadline. errors.Is matches such an error with
	// context.DeadlineExceeded.
	CodeDeadline
)

// ErrBusy matches, with errors.Is, a call that was refused because the node is at its limit of concurrent
// calls. The call was not executed.
var ErrBusy = &RemoteError{Code: CodeBusy, Message: "busy"}

// RemoteError is a handler's error as seen by the caller. A handler can choose the code by returning or
// wrapping a RemoteError.
type RemoteError struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`
	Code    uint32
	Message string
}

func (e *RemoteError) Error() string { return fmt.Sprintf("remote error %d: %s", e.Code, e.Message) }

// Is reports whether target is a RemoteError with the same code.
func (e *RemoteError) Is(target error) bool {
	if target == context.DeadlineExceeded {
		return e.Code == CodeDeadline
	}
	t, ok := target.(*RemoteError)
	return ok && t.Code == e.Code
}

// Refusal is the reason why a handshake failed.
type Refusal uint8

// The reasons for refusing a connection. The values are part of the wire format, so only append to this
// list.
const (
	// RefusedMalformed means that the hello is invalid.
	RefusedMalformed Refusal = 1 + iota
	// RefusedProtocol means that the nodes have no protocol version in common.
	RefusedProtocol
	// RefusedSelf means that the process has dialed itself.
	RefusedSelf
	// RefusedSameID means that another process has the same node ID.
	RefusedSameID
	// RefusedCollision means that another node's ID starts with the same 64 bits.
	RefusedCollision
	// RefusedRing means that the peer belongs to another ring.
	RefusedRing
	// RefusedWrongNode means that the dialer expected a different node at this address.
	RefusedWrongNode
	// RefusedDuplicate means that another connection between the two nodes is kept instead. It does not
	// indicate a fault.
	RefusedDuplicate
	// RefusedFull means that MaxIncoming connections are already open.
	RefusedFull
	// RefusedForgotten means that the connection is not, or no longer, wanted.
	RefusedForgotten
	// RefusedLevel means that the node does not support its ring's level, or is too old for its peer.
	RefusedLevel
	// RefusedCertificate means that the node's certificate does not match what the node claims to be.
	RefusedCertificate
	// RefusedSuperseded means that a later incarnation has replaced the node.
	RefusedSuperseded
)

// RefusedError describes a failed handshake. Both ends see the same error, except for Remote.
type RefusedError struct {
	Reason Refusal
	Text   string
	// Remote is true if the peer refused the connection, and false if this node did.
	Remote bool
}

func (e *RefusedError) Error() string {
	if e.Remote {
		return "the peer refused the connection: " + e.Text
	}
	return "connection refused: " + e.Text
}

func refuse(reason Refusal, format string, args ...any) *RefusedError {
	return &RefusedError{Reason: reason, Text: fmt.Sprintf(format, args...)}
}
