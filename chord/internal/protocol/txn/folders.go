package txn

import (
	"math/bits"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// A folder is a folded group that has a live key. A listing depends only on the existence of a folder, so it
// records a few of its keys as proofs. The commit requires that one of them has existed ever since, and
// ignores the folder's other keys. A group without live keys is recorded and validated key by key.

const (
	// maxProofs is the number of keys that are recorded for a folder.
	maxProofs = 4
	// A transaction that has listed minDescents folders below one listing is walking a tree. It then reads the
	// tree at once, if that has at most keysPerDescent keys for each of those folders.
	minDescents    = 16
	keysPerDescent = 256
)

// group returns the folded group of a key, or "" if it has none.
func (q *Range) group(key string) string {
	if q.Separator == "" || !strings.HasPrefix(key, q.Prefix) {
		return ""
	}
	if i := strings.Index(key[len(q.Prefix):], q.Separator); i >= 0 {
		return key[:len(q.Prefix)+i+len(q.Separator)]
	}
	return ""
}

// groupEnd returns a bound above every key of a group. Keys are UTF-8, which never contains this byte.
func groupEnd(group string) string { return group + "\xff" }

// keepProofs reduces each folder to its last live keys, which outlast the others in a queue. If the snapshot
// ends inside a folder, it then covers the rest of it.
func (snap *Snapshot) keepProofs(q *Range) {
	live := map[string]int{}
	for i := range snap.Keys {
		if group := q.group(snap.Keys[i].Key); group != "" && snap.Keys[i].Live {
			live[group]++
		}
	}
	if len(live) == 0 {
		return
	}
	snap.Keys = slices.DeleteFunc(snap.Keys, func(kv KeyValue) bool {
		group := q.group(kv.Key)
		if kv.Live && live[group] > maxProofs {
			live[group]--
			return true
		}
		return !kv.Live && live[group] > 0
	})
	if group := q.group(snap.UpTo); live[group] > 0 {
		snap.UpTo = groupEnd(group)
	}
}

// proofs returns the recorded keys that prove the existence of a group.
func (read *rangeRead) proofs(group string) []listedKey {
	if group == "" {
		return nil
	}
	keys := read.part(&Range{Prefix: group})
	first := len(keys)
	for first > 0 && keys[first-1].live { // tombstones are from earlier pages
		first--
	}
	return keys[first:]
}

// outsideFolders returns the keys that are in none of the recorded folders.
func (read *rangeRead) outsideFolders(keys []KeyValue) []KeyValue {
	if read.q.Separator == "" {
		return keys
	}
	return slices.DeleteFunc(slices.Clone(keys), func(kv KeyValue) bool { return len(read.proofs(read.q.group(kv.Key))) > 0 })
}

// scanAgain scans a recorded range, validates its folders, and returns the other keys. If the scan leaves a
// folder in doubt, validate checks its proofs individually. own is the ID of the transaction.
func (read *rangeRead) scanAgain(r Registers, own ID, validate func(key string, was version) error) (ScanResult, error) {
	pic, err := r.Scan(read.q)
	if err != nil {
		return pic, unavailable(read.q.Prefix, err)
	}
	confirmed := func(proof listedKey) bool {
		at, ok := pic.find(proof.key)
		return ok && proof.survives(&pic.Keys[at].Value, own)
	}
	var doubtful []string
	last := ""
	for i := range read.keys {
		if group := read.q.group(read.keys[i].key); group != "" && group != last && read.keys[i].live {
			if last = group; !slices.ContainsFunc(read.proofs(group), confirmed) && holds(ruleFolderProof) {
				doubtful = append(doubtful, group)
			}
		}
	}
	pic.Keys = read.outsideFolders(pic.Keys)
	return pic, r.Each(len(doubtful), func(i int) (err error) {
		for _, proof := range slices.Backward(read.proofs(doubtful[i])) {
			if err = validate(proof.key, proof.version); KindOf(err) != Conflict {
				break
			}
		}
		return err
	})
}

// survives reports whether a key is unchanged, whatever becomes of another transaction's intent on it.
func (before version) survives(now *register.Value, own ID) bool {
	if now.Intent == nil || now.Intent.Txn == own || !holds(ruleFolderIntent) {
		return before.unchanged(now)
	}
	applied := now.Applied()
	return before.unchanged(now) && before.unchanged(&applied)
}

// reviseFolders replaces the proofs of the folders in which the transaction has deleted keys, because any of
// those may be the last one. It lists each such folder up to the first key that remains.
func (tx *Tx) reviseFolders(r Registers, q *Range, snap *Snapshot) error {
	if q.Separator == "" || len(tx.writes) == 0 || !holds(ruleFolderDeletes) {
		return nil
	}
	if tx.remaining == nil {
		tx.remaining = map[string]KeyValue{}
	}
	keys := make([]KeyValue, 0, len(snap.Keys))
	last, revised := "", false
	for _, kv := range snap.Keys {
		if group := q.group(kv.Key); group != last {
			inside := Range{Prefix: group}
			last = group
			revised = group != "" && slices.ContainsFunc(tx.writtenIn(&inside), func(key string) bool { return tx.writes[key].Remove })
			if kept, ok := tx.remaining[group]; revised && ok && !tx.writes[kept.Key].Remove {
				keys = append(keys, kept)
			} else if revised {
				first, _, err := tx.list(r, Query{Prefix: group, Limit: 1})
				if err != nil {
					return err
				}
				for _, it := range first {
					keys = append(keys, KeyValue{it.Name, it.Value})
					tx.remaining[group] = keys[len(keys)-1]
				}
			}
		}
		if !revised {
			keys = append(keys, kv)
		}
	}
	snap.Keys = keys
	return nil
}

// readAhead counts a folded listing below earlier ones, and reads their whole tree once that is cheaper than a
// round trip for each folder. If the tree is too large or too busy, it tries again after twice as many.
func (tx *Tx) readAhead(r Registers, q *Range) error {
	if _, known := tx.coveringRange(q); known || q.Separator == "" || q.Values || q.After != "" {
		return nil
	}
	for n := range len(q.Prefix) {
		at, ok := tx.wholePrefixes[rangeName{q.Prefix[:n], q.Separator}]
		if !ok {
			continue
		}
		top := &tx.ranges[at]
		if top.descents++; top.descents < minDescents || bits.OnesCount(uint(top.descents)) > 1 {
			continue
		}
		tree := Range{Prefix: top.q.Prefix, Limit: min(top.descents*keysPerDescent, MaxReads)}
		snap, err := tx.c.snapshot(r, tree, tx.paused)
		if err != nil && KindOf(err) != Conflict {
			return err
		}
		if others := tx.readKeys - len(top.keys); err == nil && !snap.More && others+len(snap.Keys) <= MaxReads {
			tx.readKeys = others // the tree includes those keys
			return tx.addRangeRead(tree, &snap)
		}
	}
	return nil
}
