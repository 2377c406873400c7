package acl

import (
	"iter"
	"strings"

	"github.com/google/btree"
)

// tableDegree keeps the nodes small, because each change copies one node of each level.
const tableDegree = 8

// A table is a sorted map whose clones share its nodes until they change them.
type table[V any] struct{ tree *btree.BTreeG[row[V]] }

type row[V any] struct {
	key   string
	value V
}

func newTable[V any]() table[V] {
	return table[V]{btree.NewG(tableDegree, func(a, b row[V]) bool { return a.key < b.key })}
}

// clone may run during reads of t, but not during another clone.
func (t table[V]) clone() table[V] { return table[V]{t.tree.Clone()} }

func (t table[V]) len() int { return t.tree.Len() }

func (t table[V]) has(key string) bool { return t.tree.Has(row[V]{key: key}) }

// get returns the zero value for a missing key.
func (t table[V]) get(key string) V {
	r, _ := t.tree.Get(row[V]{key: key})
	return r.value
}

func (t table[V]) set(key string, value V) { t.tree.ReplaceOrInsert(row[V]{key, value}) }

func (t table[V]) delete(key string) { t.tree.Delete(row[V]{key: key}) }

// under yields the rows whose keys begin with prefix, in order.
func (t table[V]) under(prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.tree.AscendGreaterOrEqual(row[V]{key: prefix}, func(r row[V]) bool {
			return strings.HasPrefix(r.key, prefix) && yield(r.key, r.value)
		})
	}
}

func (t table[V]) all() iter.Seq2[string, V] { return t.under("") }

func (t table[V]) values() iter.Seq[V] {
	return func(yield func(V) bool) {
		t.tree.Ascend(func(r row[V]) bool { return yield(r.value) })
	}
}
