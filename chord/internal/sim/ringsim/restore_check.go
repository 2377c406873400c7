package ringsim

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/linearize"
)

// contents holds the value of each of restoreKeys; 0 means no value.
type contents [len(restoreKeys)]int

var allKeys = [len(restoreKeys)]bool{true, true, true}

type eventKind uint8

const (
	readEvent eventKind = iota
	writeEvent
	restoreEvent
	// stopEvent is the step of a restore that discards the ring's keys.
	stopEvent
)

type outcome uint8

const (
	undecided outcome = iota // may take effect at any time, or never
	happened
	failed // had no effect
)

// event is a host's operation or a restore.
type event struct {
	kind      eventKind
	outcome   outcome
	call, ret time.Duration
	// began is when the caller was admitted. For a fenced write, that is when it took the lock.
	began time.Duration
	// keys marks the keys that were read or written, and data holds their values.
	keys [len(restoreKeys)]bool
	data contents
	// replace allows a restore to delete keys. opened is when the restore, with all its keys written, first
	// tried to reopen the ring.
	replace bool
	opened  time.Duration
}

func (e *event) String() string {
	var keys []string
	for i, key := range restoreKeys {
		if e.keys[i] {
			keys = append(keys, fmt.Sprintf("%s=%d", key, e.data[i]))
		}
	}
	end := "never"
	if e.outcome == happened {
		end = e.ret.String()
	}
	kind := [...]string{"read", "write", "restore", "stop"}[e.kind]
	if e.replace {
		kind += " -replace"
	}
	return fmt.Sprintf("%v to %s, admitted %v: %s %s", e.call, end, e.began, kind, strings.Join(keys, " "))
}

// ringState is the model's state of all keys.
type ringState struct {
	data contents
	// stopped is set if a restore has discarded the keys and none has succeeded since.
	stopped bool
	// opened is when the last restore reopened the ring. Operations that began earlier can no longer take
	// effect.
	opened time.Duration
}

// step returns the state after an event, and whether the event is allowed.
func (s ringState) step(e *event) (ringState, bool) {
	switch e.kind {
	case readEvent:
		for i := range e.keys {
			if e.keys[i] && e.data[i] != s.data[i] {
				return s, false
			}
		}
		return s, !s.stopped
	case writeEvent:
		for i := range e.keys {
			if e.keys[i] {
				s.data[i] = e.data[i]
			}
		}
		return s, !s.stopped && e.began >= s.opened
	}
	allowed := e.began >= s.opened && (e.replace || s.stopped || s.data == contents{})
	if e.kind == stopEvent {
		return ringState{stopped: true, opened: s.opened}, allowed
	}
	return ringState{data: e.data, opened: e.opened}, allowed
}

var restoreModel = porcupine.Model{
	Init: func() any { return ringState{} },
	Step: func(state, in, _ any) (bool, any) {
		e := in.(*event)
		if next, ok := state.(ringState).step(e); ok {
			return true, next
		}
		return e.outcome == undecided, state
	},
}

// checkRestores checks that the events have a linearization in which each restore replaces all keys
// atomically, deletes keys only if it is allowed to, and cancels every operation that began before it.
// decided is false if the search gave up.
func checkRestores(events []*event) (decided bool, err error) {
	var history []porcupine.Operation
	var lines []string
	add := func(e event) {
		op := porcupine.Operation{Input: &e, Call: int64(e.call), Return: int64(e.ret)}
		if e.outcome == undecided {
			op.Return = math.MaxInt64 / 2
		}
		history, lines = append(history, op), append(lines, e.String())
	}
	for _, e := range events {
		switch {
		case e.outcome == happened, e.outcome == undecided && e.kind == writeEvent:
			add(*e)
		case e.outcome == undecided && e.kind == restoreEvent:
			if e.opened != 0 {
				add(*e)
			}
			stop := *e
			stop.kind = stopEvent
			add(stop)
		}
	}
	switch linearize.Search(restoreModel, history, maxCheckSteps) {
	case porcupine.Illegal:
		return true, fmt.Errorf("the history of restores and host operations is not linearizable:\n%s", strings.Join(lines, "\n"))
	case porcupine.Unknown:
		return false, nil
	}
	return true, nil
}

// leftover returns a key that is absent from snapshot although its newest cell on any owner holds a value,
// or "" if there is none. Hosts would rarely observe such a value, since only an unlucky quorum chooses it.
func (s *Sim) leftover(at *node, snapshot contents) string {
	for i, key := range restoreKeys {
		var newest register.Cell
		lost := false
		group := at.placement.Group(key)
		for _, id := range group.Owners() {
			if n := s.network.nodes[id]; n != nil && newest.Accepted.Less(n.disk.cells[key].Accepted) {
				newest, lost = n.disk.cells[key], n.dead()
			}
		}
		if snapshot[i] == 0 && newest.Value.Live && !lost {
			return key
		}
	}
	return ""
}
