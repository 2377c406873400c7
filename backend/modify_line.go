package backend

import (
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/internal/base/shared"
)

// A target is a key or a prefix of one store.
type target struct {
	store Backend
	name  string
}

type fencedTarget struct {
	target
	fence Fence
}

var (
	lines = shared.Table[target, *line]{New: newLine}
	// ticketChannels keeps callers with different fences out of each other's batches.
	ticketChannels = shared.Table[fencedTarget, chan *ticket]{New: func() chan *ticket { return make(chan *ticket) }}
)

// A line has the calls of Modify for one key. They take turns at reading and writing it, in the order of their arrival.
type line struct {
	// turn is full from the beginning of a read until the end of its batch.
	turn chan struct{}
	// reads counts the reads that have begun, and waiting the callers that wait for a turn or a batch.
	reads   atomic.Uint64
	waiting atomic.Int64
	pace    pace
}

func newLine() *line { return &line{turn: make(chan struct{}, 1)} }

// A seat is one caller's place in a line.
type seat struct {
	line *line
	// tickets leads to a batch with the caller's fence, whenever there is one.
	tickets chan *ticket
	// readsBefore counts the reads that began before the caller came.
	readsBefore uint64
	leave       func()
}

func joinLine(store Backend, key string, fence Fence) seat {
	l, leaveLine := lines.Join(target{store, key})
	tickets, leaveTickets := ticketChannels.Join(fencedTarget{target{store, key}, fence})
	return seat{line: l, tickets: tickets, readsBefore: l.reads.Load(), leave: func() {
		leaveTickets(0)
		leaveLine(l.pace.relevantFor())
	}}
}
