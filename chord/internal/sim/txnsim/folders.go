package txnsim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// RunFolders is like Run for clients that fill and empty folders, and list them with a separator, both inside
// and outside transactions. One folder has more keys than a listing samples.
func RunFolders(o Options) (Stats, error) {
	r := start(o)
	defer r.close()
	r.faulty, r.crashRate = r.Chance(0.5), 0.002
	r.keys = []string{"a/1", "a/2", "a/3", "a/4", "a/5", "a/6", "b/1", "c"}
	f := &folderClients{run: r, caches: map[cacheKey]*listing.Cache{}}
	if err := r.clients(3+r.Rand.IntN(2), f.op); err != nil {
		return r.stats, err
	}
	decided, err := checkHistory(r.history)
	if !decided {
		r.stats.Undecided++
	}
	return r.stats, err
}

// folderClients is the workload of RunFolders.
type folderClients struct {
	*run
	caches map[cacheKey]*listing.Cache
}

type cacheKey struct{ node, limit int }

func (f *folderClients) op(e *port, o **operation) error {
	switch x := f.Rand.Float64(); {
	case x < 0.15:
		return f.change(e, o)
	case x < 0.45:
		return f.listCached(e, o)
	}
	return f.transact(e, o)
}

func (f *folderClients) listCached(e *port, o **operation) error {
	at := cacheKey{e.n.number, f.Rand.IntN(2)}
	kept := f.caches[at]
	delete(f.caches, at) // other listings may run concurrently
	res, next, err := listing.ListCached(e.openRing, e.n.c, listing.Query{Separator: "/", Limit: at.limit}, kept)
	if err != nil {
		return err
	}
	f.stats.Lists++
	f.caches[at] = next
	*o = &operation{steps: []step{{verb: listFolders, val: at.limit, saw: fmt.Sprint(res.Names())}}}
	return nil
}

// transact runs a transaction that lists, and that sets or deletes runs of keys.
func (f *folderClients) transact(e *port, o **operation) error {
	tx, err := e.n.c.Begin(e, false)
	if err != nil {
		return err
	}
	op := &operation{}
	for range 1 + f.Rand.IntN(3) {
		do := f.writeRun
		if f.Chance(0.5) {
			do = f.listIn
		}
		if err := do(e, tx, op); err != nil {
			return err
		}
	}
	*o = op
	_, err = tx.Commit(e)
	return err
}

func (f *folderClients) listIn(e *port, tx *txn.Tx, op *operation) error {
	q := txn.Query{Separator: "/", Limit: f.Rand.IntN(3), Values: f.Chance(0.3)}
	items, _, err := tx.List(e, q)
	var names []string
	for i := range items {
		names = append(names, items[i].Name)
	}
	op.steps = append(op.steps, step{verb: listFolders, val: q.Limit, saw: fmt.Sprint(names)})
	return err
}

func (f *folderClients) writeRun(e *port, tx *txn.Tx, op *operation) (err error) {
	runs := [][]string{f.keys[:6], f.keys[:4], f.keys[4:6], f.keys[6:7]}
	remove := f.Chance(0.6)
	for _, key := range runs[f.Rand.IntN(len(runs))] {
		st := step{verb: txn.Delete, key: key}
		if remove {
			err = tx.Delete(e, key)
		} else {
			st.verb, st.val = txn.Set, 1 // no client reads values, and equal ones leave the checker fewer states
			err = tx.Put(e, key, data(st.val), 0, 0)
		}
		if err != nil {
			return err
		}
		op.steps = append(op.steps, st)
	}
	return nil
}

// folders formats the first names of a folded listing, or all if limit is 0.
func (s store) folders(limit int) string {
	var names []string
	for key, c := range s {
		if c.val != 0 {
			names = append(names, strings.SplitAfter(key, "/")[0])
		}
	}
	slices.Sort(names)
	if names = slices.Compact(names); limit > 0 {
		names = names[:min(limit, len(names))]
	}
	return fmt.Sprint(names)
}
