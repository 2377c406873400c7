package migrate

import (
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
)

// An Outcome says what became of a planned write or deletion.
type Outcome uint8

const (
	// NotDone means that the change was never sent, or was refused.
	NotDone Outcome = iota
	// Done means that the change was made.
	Done
	// Unknown means that an answer was lost. The change may have been made, or may still be.
	Unknown
)

// MarshalText implements encoding.TextMarshaler.
func (o Outcome) MarshalText() ([]byte, error) {
	return []byte([...]string{NotDone: "not_done", Done: "done", Unknown: "unknown"}[o]), nil
}

// note records the result of an attempt. A refusal says nothing about the attempts before it.
func (o *Outcome) note(err error) {
	switch backend.CodeOf(err) {
	case 0:
		*o = Done
	case backend.UnknownOutcome, backend.Internal: // the second is also the code of a canceled call
		*o = Unknown
	}
}

// forEachOutcome calls take for each change that was made or may have been.
func (m *Import) forEachOutcome(take func(Change)) {
	for i, outcome := range m.outcomes {
		if outcome != NotDone {
			take(Change{Action: m.items[i].action(), Key: m.items[i].key, Outcome: outcome})
		}
	}
	for _, extra := range m.extras {
		if extra.outcome != NotDone {
			take(Change{Action: Delete, Key: extra.key, Outcome: extra.outcome})
		}
	}
}

// account replaces the report's plan with what a failed import has changed.
func (m *Import) account() {
	r := m.report
	r.Written, r.Overwritten, r.Deleted = 0, 0, 0
	past := map[Action]string{Create: "created", Overwrite: "overwritten", Delete: "deleted"}
	m.forEachOutcome(func(c Change) {
		if c.Outcome == Unknown {
			r.Uncertain.add(c.Key, "may have been "+past[c.Action])
			return
		}
		r.Changed.add(c.Key, past[c.Action])
		switch c.Action {
		case Create:
			r.Written++
		case Overwrite:
			r.Written++
			r.Overwritten++
		case Delete:
			r.Deleted++
		}
	})
}

// perhaps returns the words that follow a number of changed keys if other keys may have changed too.
func (m *Import) perhaps() string {
	n := 0
	m.forEachOutcome(func(c Change) {
		if c.Outcome == Unknown {
			n++
		}
	})
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" (and perhaps %d more)", n)
}
