// Package judge checks histories of single-key operations for linearizability, using Porcupine. Its model
// is a register with compare-and-swap and fencing.
//
// This package serves the project's own tests, and is not for users.
package judge

import (
	"fmt"
	"sync"
	"time"
)

// Kind is the type of an operation.
type Kind int

// These are the kinds of operations.
const (
	Get Kind = iota + 1
	Put
	Delete
	Pop
	// CAS puts Value if the key holds Expect.
	CAS
	// Fence rejects later writes with a lower Token. The history has one Fence operation for each key that
	// those writes may touch.
	Fence
)

var kindNames = map[Kind]string{Get: "get", Put: "put", Delete: "delete", Pop: "pop", CAS: "cas", Fence: "fence"}

// String returns the kind's name.
func (k Kind) String() string {
	if s, ok := kindNames[k]; ok {
		return s
	}
	return fmt.Sprintf("kind %d", int(k))
}

// Outcome is the result of an operation.
type Outcome int

// These are the outcomes.
const (
	// Done means that the operation took effect.
	Done Outcome = iota + 1
	// Refused means that the condition of a CAS did not hold, or that a fence rejected the Token.
	Refused
	// Unknown means that the operation is indeterminate: it may have taken effect, or may do so later.
	Unknown
	// Nothing means that the operation failed and had no effect.
	Nothing
)

// Operation is one client request and its result. Values must be unique, so that each identifies the write
// that produced it. The empty value means that the key is absent.
type Operation struct {
	// Client numbers the clients from 0. Each runs one operation at a time.
	Client int
	// Member is the member that received the request.
	Member string
	Kind   Kind
	Key    string
	// Value is the value written, or the value that Get or Pop returned.
	Value string
	// Expect is the value that a CAS requires.
	Expect string
	// Token is the fencing token of a write or a Fence, or 0 for none.
	Token uint64
	// Former is set if that token may have lost its lock before the write returned, which justifies a rejection.
	Former bool
	// Index is the modify index returned, or 0 for none.
	Index uint64
	// Call and Return are relative to the start of the history.
	Call, Return time.Duration
	Outcome      Outcome
	// Err is the error message.
	Err string
}

// String formats the operation on one line.
func (o Operation) String() string {
	end := fmt.Sprintf("%9.3f", o.Return.Seconds()*1000)
	what := fmt.Sprintf("%s %s %q", o.Kind, o.Key, o.Value)
	if o.Kind == CAS {
		what = fmt.Sprintf("cas %s %q -> %q", o.Key, o.Expect, o.Value)
	}
	if o.Token != 0 {
		what += fmt.Sprintf(" token %d", o.Token)
	}
	saw := fmt.Sprintf("index %d", o.Index)
	switch o.Outcome {
	case Refused:
		saw = "refused"
	case Unknown:
		saw = "unknown: " + o.Err
	case Nothing:
		saw = "no effect: " + o.Err
	}
	return fmt.Sprintf("%10.3f ..%s ms  client %-2d at %-8s %-44s %s", o.Call.Seconds()*1000, end, o.Client, o.Member, what, saw)
}

// History collects operations. It is safe for concurrent use.
type History struct {
	begun time.Time

	mu  sync.Mutex
	ops []Operation
}

// NewHistory returns an empty history that starts now.
func NewHistory() *History { return &History{begun: time.Now()} }

// Now returns the time since the start of the history, on the monotonic clock.
func (h *History) Now() time.Duration { return time.Since(h.begun) }

// Add records a completed operation.
func (h *History) Add(o Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, o)
}

// Operations returns the operations recorded so far, in order of completion.
func (h *History) Operations() []Operation {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Operation(nil), h.ops...)
}
