package txn

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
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

// List returns the sorted items that the transaction sees under a prefix, and whether there are more. If
// others add names to the listed range before the commit, the commit fails with Conflict.
func (tx *Tx) List(r Registers, q Query) (items []Item, more bool, err error) {
	if err := tx.checkUsable(r); err != nil {
		return nil, false, err
	}
	tx.newest = 0
	items, more, err = tx.list(r, q)
	return items, more, tx.noteConflict(err)
}

func (tx *Tx) list(r Registers, q Query) (items []Item, more bool, err error) {
	scan := Range{Prefix: q.Prefix, Separator: q.Separator, After: q.After, Values: q.Values}
	if group := scan.group(q.After); group != "" {
		scan.After = max(q.After, groupEnd(group)) // the group's name is not above After
	}
	scan.Pause = tx.paused != nil && slices.ContainsFunc(tx.contested, scan.contains)
	if q.Limit > 0 {
		scan.Limit = max(listPage, min(q.Limit, MaxTree+1))
	}
	if err := tx.readAhead(r, &scan); err != nil {
		return nil, false, err
	}
	for {
		snap, err := tx.readPage(r, scan)
		if err != nil {
			return nil, false, err
		}
		page := tx.overlayWrites(scan, &snap)
		for i := range page {
			group := scan.group(page[i].Key)
			name, folded := cmp.Or(group, page[i].Key), group != ""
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

// readPage returns the next page of a listing, and records it for validation.
func (tx *Tx) readPage(r Registers, q Range) (snap Snapshot, err error) {
	if at, ok := tx.coveringRange(&q); ok {
		q.Separator = tx.ranges[at].q.Separator // the page must be comparable with that range
	}
	snap, known := tx.cachedRange(&q)
	if !known {
		if snap, err = tx.c.snapshot(r, q, tx.paused); err != nil {
			return snap, err
		}
	}
	for i := range snap.Keys {
		tx.newest = max(tx.newest, snap.Keys[i].Stamp())
	}
	if snap.keepProofs(&q); !known {
		if err := tx.addRangeRead(q, &snap); err != nil {
			return snap, err
		}
	}
	err = tx.reviseFolders(r, &q, &snap)
	return snap, err
}

// Newest returns the newest timestamp among the keys that the last List had to read, including deletions.
func (tx *Tx) Newest() uint64 { return tx.newest }

// overlayWrites returns a page with the transaction's own writes applied.
func (tx *Tx) overlayWrites(q Range, snap *Snapshot) []KeyValue {
	if snap.More {
		q.UpTo = snap.UpTo
	}
	page, added := snap.Keys, []KeyValue(nil)
	for _, key := range tx.writtenIn(&q) {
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
