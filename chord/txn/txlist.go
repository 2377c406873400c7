package txn

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// Query describes a listing inside a transaction.
type Query struct {
	// Prefix selects the keys that begin with it.
	Prefix string
	// Separator, if not empty, folds each key that contains it after the prefix into the part up to and
	// including that separator.
	Separator string
	// After is the name after which the listing begins.
	After string
	// Limit is the maximum number of items. 0 means all.
	Limit int
	// Values requests the data as well.
	Values bool
}

// Item is a key or a folded group of keys.
type Item struct {
	Name   string
	Folded bool
	// Value is the value that the transaction sees at a key, or zero for a group.
	Value register.Value
}

// listPage is the minimum number of keys per scan for a listing with a limit. A larger limit raises the
// page size, up to MaxTree+1.
const listPage = 256

// fold returns the name that a key is listed under.
func (q *Query) fold(key string) (name string, folded bool) {
	if q.Separator == "" {
		return key, false
	}
	if i := strings.Index(key[len(q.Prefix):], q.Separator); i >= 0 {
		return key[:len(q.Prefix)+i+len(q.Separator)], true
	}
	return key, false
}

// scanAfter returns the key after which the scan begins. If After names a folded group, the scan skips the
// whole group.
func (q *Query) scanAfter() string {
	if strings.HasPrefix(q.After, q.Prefix) {
		if name, folded := q.fold(q.After); folded && name == q.After {
			return q.After + "\xff" // above every key of the group
		}
	}
	return q.After
}

// List returns the sorted items that the transaction sees under a prefix, and whether there are more. If
// others add keys to the listed range before the commit, the commit fails with Conflict.
func (tx *Tx) List(r Registers, q Query) (items []Item, more bool, err error) {
	if err := tx.checkUsable(r); err != nil {
		return nil, false, err
	}
	tx.newest = 0
	scan := Range{Prefix: q.Prefix, After: q.scanAfter(), Values: q.Values}
	scan.Pause = tx.paused != nil && slices.ContainsFunc(tx.contested, scan.contains)
	if q.Limit > 0 {
		scan.Limit = max(listPage, min(q.Limit, MaxTree+1))
	}
	for {
		snap, known := tx.cachedRange(&scan)
		if !known {
			if snap, err = tx.c.snapshot(r, scan, tx.paused); err == nil {
				err = tx.addRangeRead(scan, &snap)
			}
			if err != nil {
				return nil, false, tx.noteConflict(err)
			}
		}
		page := tx.overlayWrites(scan, &snap)
		for i := range page {
			name, folded := q.fold(page[i].Key)
			switch {
			case !page[i].Live || name <= q.After && q.After != "":
				continue
			case folded && len(items) > 0 && items[len(items)-1].Name == name:
				continue
			case q.Limit > 0 && len(items) == q.Limit:
				return items, true, nil
			}
			item := Item{Name: name, Folded: folded}
			if !folded {
				item.Value = page[i].Value
			}
			items = append(items, item)
		}
		if !snap.More {
			return items, false, nil
		}
		scan.After = snap.UpTo
	}
}

// Newest returns the newest timestamp among the keys that the last List had to read, including deletions.
func (tx *Tx) Newest() uint64 { return tx.newest }

// overlayWrites returns a page with the transaction's own writes applied.
func (tx *Tx) overlayWrites(q Range, snap *Snapshot) []KeyValue {
	for i := range snap.Keys {
		tx.newest = max(tx.newest, snap.Keys[i].Stamp())
	}
	if snap.More {
		q.UpTo = snap.UpTo
	}
	page, added := snap.Keys, []KeyValue(nil)
	for _, key := range tx.written.in(&q) {
		w := tx.writes[key]
		i, ok := slices.BinarySearchFunc(page, key, func(kv KeyValue, key string) int { return strings.Compare(kv.Key, key) })
		if ok {
			page[i].Value = tx.afterWrite(&w, &page[i].Value)
		} else {
			added = append(added, KeyValue{key, w.Preview(&register.Value{})})
		}
	}
	if len(added) > 0 {
		page = append(page, added...)
		slices.SortFunc(page, func(a, b KeyValue) int { return strings.Compare(a.Key, b.Key) })
	}
	return page
}

// contains reports whether a key is in the range.
func (q *Range) contains(key string) bool {
	return strings.HasPrefix(key, q.Prefix) && key > q.After && (q.UpTo == "" || key <= q.UpTo)
}

// afterWrite returns the value that the transaction sees after writing w over v. In an interactive
// transaction, that value omits the holder that the key keeps.
func (tx *Tx) afterWrite(w *register.Change, v *register.Value) register.Value {
	if tx.oneShot {
		return w.Preview(v)
	}
	return w.Preview(&register.Value{})
}
