package listing

import (
	"slices"
	"sort"
	"strings"
)

// knownKey is a key on which a quorum agrees.
type knownKey struct {
	key  string
	cell heldCell
	// inSync means that all participating members have this cell. It is then not stored in their individual
	// answers.
	inSync bool
}

// A keyList is a sorted set of keys. It is stored in nonempty pieces, because a single slice of millions of
// keys would be copied each time it grew.
type keyList struct {
	pieces [][]knownKey
	len    int
}

// pieceKeys is the size at which appending a key starts a new piece.
const pieceKeys = maxPage

// all iterates over the keys in order. Keys must not be added or removed during the iteration.
func (l *keyList) all(yield func(k *knownKey) bool) {
	for _, p := range l.pieces {
		for i := range p {
			if !yield(&p[i]) {
				return
			}
		}
	}
}

// backward iterates over the keys in reverse order.
func (l *keyList) backward(yield func(k *knownKey) bool) {
	for _, p := range slices.Backward(l.pieces) {
		for i := range slices.Backward(p) {
			if !yield(&p[i]) {
				return
			}
		}
	}
}

// find returns the position at which a key is or would be inserted. piece is negative if the key is above
// all others.
func (l *keyList) find(key string) (piece, at int, found bool) {
	last := func(piece int) string { return l.pieces[piece][len(l.pieces[piece])-1].key }
	if n := len(l.pieces); n == 0 || last(n-1) < key { // the common case during a scan
		return -1, 0, false
	}
	piece = sort.Search(len(l.pieces), func(i int) bool { return last(i) >= key })
	at, found = slices.BinarySearchFunc(l.pieces[piece], key, func(k knownKey, key string) int { return strings.Compare(k.key, key) })
	return piece, at, found
}

// get returns the entry for a key, or nil.
func (l *keyList) get(key string) *knownKey {
	if piece, at, found := l.find(key); found {
		return &l.pieces[piece][at]
	}
	return nil
}

// put adds a key that is not yet in the list.
func (l *keyList) put(k knownKey) {
	l.len++
	piece, at, _ := l.find(k.key)
	if piece >= 0 {
		l.pieces[piece] = slices.Insert(l.pieces[piece], at, k)
		return
	}
	last := len(l.pieces) - 1
	if last < 0 || len(l.pieces[last]) >= pieceKeys {
		l.pieces, last = append(l.pieces, nil), last+1
	}
	l.pieces[last] = append(l.pieces[last], k)
}

// extend appends a piece whose keys are above all others.
func (l *keyList) extend(piece []knownKey) {
	if len(piece) > 0 {
		l.pieces, l.len = append(l.pieces, piece), l.len+len(piece)
	}
}

// remove removes a key if it is present.
func (l *keyList) remove(key string) {
	piece, at, found := l.find(key)
	if !found {
		return
	}
	l.len--
	if l.pieces[piece] = slices.Delete(l.pieces[piece], at, at+1); len(l.pieces[piece]) == 0 {
		l.pieces = slices.Delete(l.pieces, piece, piece+1)
	}
}
