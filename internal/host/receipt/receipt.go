// Package receipt lets a hosting.Store learn whether a host in another process knows that its write has succeeded. Such
// a host stops waiting when its client hangs up, and then keeps the old values in its caches and tables.
package receipt

import "context"

// An Outcome says what has become of the answer to a write.
type Outcome int

const (
	// Unknown: the host may believe that the write has succeeded, or that it has failed.
	Unknown Outcome = iota
	// Received: the host has the answer.
	Received
	// Missed: the host does not have the answer, and will never get it.
	Missed
	// MissedByAtomicHost: likewise, and the host has transactions for its changes of several steps. So the write is
	// neither half of the trim of a transit key, nor a database's new password.
	MissedByAtomicHost
	// MissedButApplied: the host has missed the answer, but may be acting on the write anyway.
	MissedButApplied
)

// A Sender tells the host that its write has succeeded, and waits for the outcome until ctx ends.
type Sender func(ctx context.Context) Outcome

type senderKey struct{}

// WithSender returns a context for a Store's Put, Delete or Commit. If the Store holds the lock and stores the write, it
// calls send before reads show the write. If the method fails after that, the Store has ended its term, and the host
// must step down.
func WithSender(ctx context.Context, send Sender) context.Context {
	return context.WithValue(ctx, senderKey{}, send)
}

// SenderOf returns the Sender of a context, or nil.
func SenderOf(ctx context.Context) Sender {
	send, _ := ctx.Value(senderKey{}).(Sender)
	return send
}
