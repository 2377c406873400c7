package txnsim

import (
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// oneShot reads some keys and then runs a one-shot transaction. The transaction appends to some of the
// keys, provided that the values read are unchanged, and reads others.
func (n *listRecorder) oneShot(e *port, o **operation, fences []register.Fence) error {
	keys := n.r.someKeys(4)
	was := make([]register.Value, len(keys))
	if err := e.Each(len(keys), func(i int) (err error) {
		was[i], err = e.n.c.Read(e, keys[i])
		return err
	}); err != nil {
		return err
	}
	var ops []txn.Op
	for i, key := range keys {
		op := txn.Op{Key: key, Index: was[i].Index()}
		if i < len(fences) {
			op.Fence = fences[i]
			n.dependOn(fences[i])
		}
		switch x := n.r.Rand.Float64(); {
		case x < 0.5 || i < len(fences):
			val := n.r.appended(number(&was[i]))
			op.Verb, op.Data = txn.CAS, data(val)
			n.lists = append(n.lists, history.Read(key, n.r.contents[number(&was[i])]...))
			n.append(key, val)
		case x < 0.7:
			if op.Verb = txn.CheckIndex; !was[i].Live {
				op.Verb = txn.CheckNotExists
			}
			n.lists = append(n.lists, history.Read(key, n.r.contents[number(&was[i])]...))
		default:
			op.Verb = txn.GetOrEmpty
		}
		ops = append(ops, op)
	}
	tree := -1
	if n.r.Chance(0.2) {
		tree = len(ops)
		ops = append(ops, txn.Op{Verb: txn.GetTree, Key: n.r.prefix()})
	}
	*o = &n.operation
	results, err := e.n.c.Run(e, ops)
	if err != nil {
		return err
	}
	found := map[string]register.Value{}
	for i := range results {
		switch res := &results[i]; {
		case res.Op == tree:
			found[res.Key] = res.Value
		case ops[res.Op].Verb == txn.GetOrEmpty:
			n.read(res.Key, &res.Value)
		}
	}
	if tree >= 0 {
		n.readAll(ops[tree].Key, found)
	}
	return nil
}

// interactive reads, lists and appends in any order.
func (n *listRecorder) interactive(e *port, o **operation, fences []register.Fence) error {
	readOnly := len(fences) == 0 && n.r.Chance(0.25)
	tx, err := e.n.c.Begin(e, readOnly)
	if err != nil {
		return err
	}
	for range len(fences) + 1 + n.r.Rand.IntN(5) {
		switch {
		case len(fences) > 0 && n.r.Chance(0.8):
			err = n.update(e, tx, fences[0])
			fences = fences[1:]
		case n.r.Chance(0.15):
			err = n.list(e, tx)
		case !readOnly && n.r.Chance(0.6):
			err = n.update(e, tx, register.Fence{})
		default:
			_, _, err = n.get(e, tx)
		}
		if err != nil {
			return err
		}
	}
	*o = &n.operation
	_, err = tx.Commit(e)
	return err
}

// list lists a prefix within a transaction.
func (n *listRecorder) list(e *port, tx *txn.Tx) error {
	prefix := n.r.prefix()
	items, _, err := tx.List(e, txn.Query{Prefix: prefix, Values: true})
	found := map[string]register.Value{}
	for _, item := range items {
		found[item.Name] = item.Value
	}
	n.readAll(prefix, found)
	return err
}

// get reads a random key.
func (n *listRecorder) get(e *port, tx *txn.Tx) (key string, val int, err error) {
	key = n.r.anyKey()
	v, err := tx.Get(e, key)
	if err == nil {
		n.read(key, &v)
	}
	return key, number(&v), err
}

// update reads a key and appends to it, fenced by f unless f is zero.
func (n *listRecorder) update(e *port, tx *txn.Tx, f register.Fence) error {
	key, before, err := n.get(e, tx)
	if err != nil {
		return err
	}
	val := n.r.appended(before)
	n.append(key, val)
	if f != (register.Fence{}) {
		n.dependOn(f)
	}
	return tx.Fenced(f, func() error { return tx.Put(e, key, data(val), 0, 0) })
}
