package txn

import (
	"slices"
	"sort"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// rangeRead is a range that was listed, with its keys in order.
type rangeRead struct {
	q    Range
	keys []listedKey
	// descents counts the listings of folders below the range; see readAhead.
	descents int
}

// rangeName identifies a range that covers an entire prefix.
type rangeName struct{ prefix, separator string }

func (q *Range) name() rangeName { return rangeName{q.Prefix, q.Separator} }

// listedKey is a key that was listed, with its version.
type listedKey struct {
	key string
	version
}

// pieceKeys is the number of keys of a range that are validated at a time.
const pieceKeys = 4096

// addRangeRead records a listed range and its keys for validation at the commit. If the range overlaps an
// earlier one, as with the pages of a scan or the folders of a tree, the overlap must be unchanged.
func (tx *Tx) addRangeRead(q Range, snap *Snapshot) error {
	tx.readCount++
	if tx.untracked {
		return nil
	}
	read, keys := rangeRead{q: Range{Prefix: q.Prefix, Separator: q.Separator, After: q.After}}, snap.Keys
	if snap.More {
		read.q.UpTo = snap.UpTo
	}
	if at, ok := tx.coveringRange(&read.q); ok {
		return tx.ranges[at].checkUnchanged(&read.q, keys)
	}
	if last := len(tx.ranges) - 1; last >= 0 && tx.ranges[last].leadsTo(&read.q) {
		return tx.extendRange(&tx.ranges[last], read, keys)
	}
	if err := tx.countRange(keys); err != nil || tx.untracked {
		return err
	}
	read.add(keys)
	if tx.ranges = append(tx.ranges, read); read.q.After == "" && read.q.UpTo == "" {
		tx.wholePrefixes[read.q.name()] = len(tx.ranges) - 1
	}
	return nil
}

// cachedRange answers a listing of names from an earlier listing.
func (tx *Tx) cachedRange(q *Range) (snap Snapshot, ok bool) {
	at, ok := tx.coveringRange(q)
	if !ok || q.Values {
		return snap, false
	}
	live := 0
	for _, s := range tx.ranges[at].part(q) {
		if q.Limit > 0 && live == q.Limit {
			snap.More, snap.UpTo = true, snap.Keys[len(snap.Keys)-1].Key
			break
		}
		snap.Keys = append(snap.Keys, KeyValue{s.key, register.Value{Live: s.live, Hidden: true, Shown: s.stamp, Holding: register.Holding{Session: s.holder}}})
		if s.live {
			live++
		}
	}
	return snap, true
}

// countRange counts listed keys against the read limits.
func (tx *Tx) countRange(keys []KeyValue) error {
	size := 0
	for i := range keys {
		size += len(keys[i].Data)
	}
	return tx.countReads(len(keys), size)
}

// coveringRange returns the index of a recorded range that covers all names under the prefix of q. It prefers
// one that is not folded.
func (tx *Tx) coveringRange(q *Range) (at int, ok bool) {
	for n := 0; n <= len(q.Prefix) && !ok && len(tx.wholePrefixes) > 0; n++ {
		at, ok = tx.wholePrefixes[rangeName{prefix: q.Prefix[:n]}]
	}
	if !ok {
		at, ok = tx.wholePrefixes[q.name()]
	}
	return at, ok
}

// leadsTo reports whether q continues the range, starting at or before its end.
func (read *rangeRead) leadsTo(q *Range) bool {
	return read.q.name() == q.name() && read.q.UpTo != "" && read.q.After <= q.After && q.After <= read.q.UpTo && (q.UpTo == "" || read.q.UpTo <= q.UpTo)
}

// extendRange appends read to last, which leads to it.
func (tx *Tx) extendRange(last *rangeRead, read rangeRead, keys []KeyValue) error {
	known, _ := slices.BinarySearchFunc(keys, last.q.UpTo+"\x00", func(kv KeyValue, key string) int { return strings.Compare(kv.Key, key) })
	both := read.q
	both.UpTo = last.q.UpTo
	if err := last.checkUnchanged(&both, keys[:known]); err != nil {
		return err
	}
	if err := tx.countRange(keys[known:]); err != nil || tx.untracked {
		return err
	}
	last.add(keys[known:])
	if last.q.UpTo = read.q.UpTo; last.q.After == "" && last.q.UpTo == "" {
		tx.wholePrefixes[last.q.name()] = len(tx.ranges) - 1
	}
	return nil
}

func (read *rangeRead) add(keys []KeyValue) {
	read.keys = slices.Grow(read.keys, len(keys))
	for i := range keys {
		k := listedKey{keys[i].Key, versionOf(&keys[i].Value)}
		if k.live && read.q.group(k.key) != "" {
			k.create = keys[i].Create
		}
		read.keys = append(read.keys, k)
	}
}

// checkUnchanged returns a conflict unless keys match the recorded keys in the subrange q.
func (read *rangeRead) checkUnchanged(q *Range, keys []KeyValue) error {
	part := rangeRead{q: read.q, keys: read.part(q)}
	return part.compare(read.outsideFolders(keys), nil)
}

// part returns the recorded keys in the subrange q.
func (read *rangeRead) part(q *Range) []listedKey {
	first := read.search(q.Prefix)
	if q.After >= q.Prefix {
		first = read.search(q.After + "\x00")
	}
	keys := read.keys[first:]
	n := sort.Search(len(keys), func(i int) bool { return !q.contains(keys[i].key) })
	return keys[:n]
}

// search returns the index of the first key that is not below key.
func (read *rangeRead) search(key string) int {
	i, _ := slices.BinarySearchFunc(read.keys, key, func(s listedKey, key string) int { return strings.Compare(s.key, key) })
	return i
}

// compare returns a conflict unless every key of the range, present or absent, is unchanged or satisfies
// mayMatch. The keys need not have been read at a single instant, because all of them held throughout the
// time between the two reads. The caller leaves out the keys in recorded folders.
func (read *rangeRead) compare(keys []KeyValue, mayMatch func(v *register.Value, before version) bool) error {
	before := read.keys
	for i := range keys {
		kv := &keys[i]
		for ; len(before) > 0 && before[0].key < kv.Key; before = before[1:] {
			if before[0].live && read.q.group(before[0].key) == "" {
				return deletedConflict(before[0].key)
			}
		}
		was := version{}
		if len(before) > 0 && before[0].key == kv.Key {
			was, before = before[0].version, before[1:]
		}
		if !was.unchanged(&kv.Value) && (mayMatch == nil || !mayMatch(&kv.Value, was)) {
			return conflict(kv.Key, "the key changed since the transaction listed it; try again")
		}
	}
	for i := range before {
		if before[i].live && read.q.group(before[i].key) == "" {
			return deletedConflict(before[i].key)
		}
	}
	return nil
}

func deletedConflict(key string) error {
	return conflict(key, "the key was deleted since the transaction listed it; try again")
}

// pieces splits the range into consecutive ranges of about pieceKeys keys. The proofs of a folder stay together.
func (read *rangeRead) pieces() []rangeRead {
	var pieces []rangeRead
	q := read.q
	for rest := read.keys; len(rest) > 0; {
		last := &rest[min(len(rest), pieceKeys)-1]
		q.UpTo = last.key
		if group := q.group(last.key); group != "" && last.live {
			q.UpTo = max(last.key, groupEnd(group))
		}
		keys := read.part(&q)
		pieces = append(pieces, rangeRead{q: q, keys: keys})
		q.After, rest = q.UpTo, rest[len(keys):]
	}
	if len(pieces) == 0 {
		return []rangeRead{*read}
	}
	pieces[len(pieces)-1].q.UpTo = read.q.UpTo
	return pieces
}
