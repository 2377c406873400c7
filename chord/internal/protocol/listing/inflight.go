package listing

import (
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// The owners of a key disagree while a change to it is in flight. A large transaction has changes in flight
// for as long as it places and applies its intents, so no round may ever find agreement on all keys. Such
// keys are read individually, once before the listing's instant and once after it. txn.Coordinator.Unchanged
// compares the two reads in the same way as the answers of members.

// readAfter is the number of rounds after which List reads keys individually. By then it has settled the
// keys whose writes were abandoned.
const readAfter = unsettledRounds + 1

// readDisputed reads the keys on which the owners disagree. They count as agreed until the next refresh.
func (l *listing) readDisputed() error {
	keys := sorted(l.disputed)
	cells := make([]register.Cell, len(keys))
	if err := l.Each(len(keys), func(i int) (err error) {
		v := &cells[i].Value
		if *v, err = l.readValue(keys[i]); l.q.Values {
			v.CloneData()
		} else {
			v.DropData()
		}
		return err
	}); err != nil {
		return err
	}
	for i, key := range keys {
		l.agreed.put(knownKey{key: key, cell: heldCell{cell: &cells[i], hasData: l.q.Values}})
	}
	clear(l.disputed)
	l.read = keys
	return nil
}

// readMoved reads the current values of the keys that a refresh could not determine. That refresh must
// follow readDisputed, so that each move has its Before value.
func (l *listing) readMoved(moves []txn.KeyChange) error {
	var unknown []*txn.KeyChange
	for i := range moves {
		if !moves[i].Known {
			unknown = append(unknown, &moves[i])
		}
	}
	return l.Each(len(unknown), func(i int) (err error) {
		m := unknown[i]
		m.After, err = l.Read(m.Key)
		m.After.DropData()
		m.Known = err == nil
		return err
	})
}
