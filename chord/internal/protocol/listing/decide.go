package listing

import (
	"iter"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// releaseEnded checks the holders of some keys. It releases the keys of those that have ended, and returns
// them. They count as changed.
func (l *listing) releaseEnded(view iter.Seq[*knownKey]) (released map[string]bool, err error) {
	var keys, holders []string
	for k := range view {
		if k.cell.cell == nil {
			continue
		}
		if h := l.visibleValue(&k.cell.cell.Value).Holder(); h != "" {
			keys, holders = append(keys, k.key), append(holders, h)
		}
	}
	if len(keys) == 0 || !holds(ruleHoldersLive) {
		return nil, nil
	}
	ended, err := l.c.EndedHolders(l, holders)
	if err != nil {
		return nil, err
	}
	released = map[string]bool{}
	var over []int
	for i := range keys {
		if ended[holders[i]] {
			released[keys[i]] = true
			over = append(over, i)
		}
	}
	return released, l.Each(len(over), func(i int) error { return l.c.Release(l, keys[over[i]], holders[over[i]]) })
}

// decideIntents reads the states of the transactions that have intents on agreed keys, all as of one instant
// during the call. It returns the keys whose state could not be determined, which count as changed.
func (l *listing) decideIntents() (again map[string]bool, err error) {
	var ids []txn.ID
	var keys []string
	for k := range l.agreed.all {
		if c := k.cell.cell; c != nil && c.Value.Intent != nil {
			ids = append(ids, c.Value.Intent.Txn)
			keys = append(keys, k.key)
		}
	}
	again, l.states = map[string]bool{}, make(map[txn.ID]register.State, len(ids))
	if len(ids) == 0 {
		return again, nil
	}
	states, err := l.c.Decided(l, ids)
	if err != nil {
		return nil, err
	}
	var over []string
	orphans := map[string]txn.ID{}
	for i, id := range ids {
		l.states[id] = states[i]
		if states[i] == register.Absent {
			again[keys[i]] = true
			orphans[keys[i]] = id
			if l.orphans[keys[i]] == id { // the intent was already there in the previous round
				over = append(over, keys[i])
			}
		}
	}
	l.orphans = orphans
	return again, l.Each(len(over), func(i int) error {
		_, err := l.c.Read(l, over[i]) // the read removes the orphan, which nothing else would do
		return err
	})
}

// visibleValue returns the value that hosts see. During the scan, the states of transactions are not yet
// known. A key then counts as existing only if it exists whether or not the transaction commits, so that
// the scan finds enough keys.
func (l *listing) visibleValue(v *register.Value) *register.Value {
	if v.Intent == nil {
		return v
	}
	if shown, ok := txn.VisibleAt(v, l.states); ok {
		return &shown
	}
	old, applied := v.Old(), v.Applied()
	if !applied.Live {
		return &applied
	}
	return &old
}
