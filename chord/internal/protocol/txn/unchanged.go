package txn

import "github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"

// A listing shows one instant m, and knows which of the transactions whose intents it saw were pending at
// m. A change that it finds afterward invalidates it only if hosts could have seen that change by m. Many
// changes by transactions were not visible:
//
//   - A key with the intent of a transaction that was pending at m still had that intent at m, because a
//     transaction is decided before its intents are removed.
//   - Placing an intent, and applying or removing it, changes nothing that hosts see until the transaction
//     commits. A transaction that is pending after m had not committed at m.
//
// No two changes have the same stamp, so a key that shows the same value before and after m also showed it
// at m.

// KeyChange is a key that may have changed since it was read.
type KeyChange struct {
	Key string
	// Before is the value that was read before m, with its intent. It is zero if there was none.
	Before register.Value
	// After is the value that was read after m, if Known is set.
	After register.Value
	Known bool
}

// Unchanged reports for each key whether hosts saw Before at m, the instant at which the transactions had the
// given states. If names is set, only the existence of the key has to match. For a key with the intent of a
// transaction that is still pending, hosts see the old value, and Unchanged nudges that transaction.
func (c *Coordinator) Unchanged(r Registers, names bool, states map[ID]register.State, moves []KeyChange) ([]bool, error) {
	unchanged := make([]bool, len(moves))
	asked := map[ID][]int{} // keys that are unchanged if the transaction is pending
	var ask []ID
	for i := range moves {
		m := &moves[i]
		before, ok := VisibleAt(&m.Before, states)
		if in := m.Before.Intent; ok && in != nil && (states[in.Txn] == register.Pending || !holds(ruleMovedFrozen)) {
			unchanged[i] = true
			continue
		}
		if !ok || !m.Known {
			continue
		}
		same := sameVersion
		if names {
			same = sameExistence
		}
		if after, ok := VisibleAt(&m.After, states); ok {
			unchanged[i] = same(&before, &after)
			continue
		}
		old, applied := m.After.Old(), m.After.Applied()
		if !same(&before, &old) {
			continue
		}
		if same(&before, &applied) {
			unchanged[i] = true
			continue
		}
		id := m.After.Intent.Txn
		if asked[id] == nil {
			ask = append(ask, id)
		}
		asked[id] = append(asked[id], i)
	}
	err := r.Each(len(ask), func(n int) error {
		st, err := c.readAndNudge(r, ask[n])
		if err != nil {
			return unavailable("", err)
		}
		for _, i := range asked[ask[n]] {
			unchanged[i] = st.State == register.Pending || !holds(ruleMovedPending)
		}
		return nil
	})
	return unchanged, err
}

// VisibleAt returns the value that hosts saw when the transactions had the given states. It returns false if
// the state of the intent's transaction is not known.
func VisibleAt(v *register.Value, states map[ID]register.State) (register.Value, bool) {
	if v.Intent == nil {
		return *v, true
	}
	switch states[v.Intent.Txn] {
	case register.Committed:
		return v.Applied(), true
	case register.Pending, register.Aborted:
		return v.Old(), true
	}
	return register.Value{}, false
}

// sameVersion reports whether a key had no visible change between two reads.
func sameVersion(before, after *register.Value) bool { return versionOf(before).unchanged(after) }

// sameExistence reports whether a key existed at both reads and throughout the time between them, or had no
// visible change. The holder must also be the same, because a new holder may already have ended and deleted
// the key, although the value does not show that yet.
func sameExistence(before, after *register.Value) bool {
	kept := before.Live && after.Live && before.Create == after.Create && before.Holder() == after.Holder()
	return kept || sameVersion(before, after)
}
