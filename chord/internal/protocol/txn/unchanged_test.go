package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// statuses are registers that hold only the statuses of transactions.
type statuses struct {
	Registers
	states map[string]register.State
	read   []string
}

func (s *statuses) Read(key string) (register.Value, error) {
	s.read = append(s.read, key)
	return register.Value{Live: true, Data: register.AppendStatus(nil, &register.Status{State: s.states[key]})}, nil
}

func (s *statuses) Each(n int, do func(i int) error) error {
	for i := range n {
		if err := do(i); err != nil {
			return err
		}
	}
	return nil
}

// TestUnchanged covers the ways in which a key can change between two reads.
func TestUnchanged(t *testing.T) {
	at := func(create, stamp uint64) register.Value {
		return register.Value{Live: true, Create: create, Hidden: true, Shown: stamp}
	}
	gone := func(stamp uint64) register.Value { return register.Value{Hidden: true, Shown: stamp} }
	id := func(n uint64) ID { return ID{Start: register.Ballot{Time: n, Node: 1}} }
	with := func(v register.Value, txn ID, stamp uint64, live bool) register.Value {
		v.Intent = &register.Intent{Txn: txn, Stamp: stamp, New: register.Content{Live: live}}
		return v
	}
	held := func(v register.Value, session string) register.Value {
		v.Holding.Session = session
		return v
	}
	pending, committed, aborted, unknown, ending := id(1), id(2), id(3), id(4), id(5)
	known := map[ID]register.State{pending: register.Pending, committed: register.Committed, aborted: register.Aborted}
	for name, c := range map[string]struct {
		before, after   register.Value
		noAfter         bool // after is not known
		entries, byName bool // want unchanged, in a listing of entries and of names
		asked           ID   // the transaction whose status must be read
		askedByName     ID   // overrides asked in a listing of names
	}{
		"nothing happened":                    {before: at(1, 5), after: at(1, 5), entries: true, byName: true},
		"written":                             {before: at(1, 5), after: at(1, 6), byName: true},
		"written by its holder":               {before: held(at(1, 5), "s"), after: held(at(1, 6), "s"), byName: true},
		"locked":                              {before: at(1, 5), after: held(at(1, 6), "s")}, // and s may have ended by m
		"locked by another":                   {before: held(at(1, 5), "s"), after: held(at(1, 6), "z")},
		"made":                                {after: at(6, 6)},
		"deleted":                             {before: at(1, 5), after: gone(6)},
		"deleted and recreated":               {before: at(1, 5), after: at(7, 7)},
		"created and deleted":                 {before: gone(3), after: gone(6)},
		"tombstone collected":                 {before: gone(3), entries: true, byName: true},
		"not known":                           {before: at(1, 5), after: at(1, 5), noAfter: true},
		"pending intent, applied since":       {before: with(at(1, 5), pending, 6, true), after: at(1, 6), entries: true, byName: true},
		"pending intent, new value not known": {before: with(at(1, 5), pending, 6, true), noAfter: true, entries: true, byName: true},
		"pending intent, created and deleted since": {before: with(register.Value{}, pending, 6, true), after: gone(9), entries: true, byName: true},
		"committed intent, applied":                 {before: with(at(1, 5), committed, 6, true), after: at(1, 6), entries: true, byName: true},
		"committed intent, written since":           {before: with(at(1, 5), committed, 6, true), after: at(1, 7), byName: true},
		"committed intent that deletes":             {before: with(at(1, 5), committed, 6, false), after: gone(6), entries: true, byName: true},
		"aborted intent, removed":                   {before: with(at(1, 5), aborted, 6, true), after: at(1, 5), entries: true, byName: true},
		"intent of an unknown transaction":          {before: with(at(1, 5), unknown, 6, true), after: at(1, 5)},
		"new intent, was pending":                   {before: at(1, 5), after: with(at(1, 5), pending, 6, true), entries: true, byName: true},
		"new intent, had committed":                 {before: at(1, 5), after: with(at(1, 5), committed, 6, false)},
		"new intent, still pending":                 {before: at(1, 5), after: with(at(1, 5), unknown, 6, false), entries: true, byName: true, asked: unknown},
		"new intent that creates, still pending":    {after: with(register.Value{}, unknown, 6, true), entries: true, byName: true, asked: unknown},
		"new intent, has committed since":           {before: at(1, 5), after: with(at(1, 5), ending, 6, false), asked: ending},
		"written, then placed":                      {before: at(1, 5), after: with(at(1, 6), unknown, 7, false), byName: true, askedByName: unknown},
	} {
		for _, names := range []bool{false, true} {
			r := &statuses{states: map[string]register.State{unknown.Key(): register.Pending, ending.Key(): register.Committed}}
			unchanged, err := (&Coordinator{}).Unchanged(r, names, known, []KeyChange{{Key: "k", Before: c.before, After: c.after, Known: !c.noAfter}})
			require.NoError(t, err)
			want, asked := c.entries, c.asked
			if names {
				want = c.byName
			}
			if names && !c.askedByName.IsZero() {
				asked = c.askedByName
			}
			require.Equal(t, []bool{want}, unchanged, "%s (names %v)", name, names)
			if !asked.IsZero() {
				require.Equal(t, []string{asked.Key()}, r.read, name)
			} else {
				require.Empty(t, r.read, name)
			}
		}
	}
}
