package mirror

import (
	"strings"
	"sync"

	"github.com/google/btree"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// treeDegree balances the depth of the tree against the nodes that each write copies.
	treeDegree = 12
	// beyond sorts after every continuation of a name, because keys are UTF-8.
	beyond = "\xff"
)

// A View is an immutable set of entries. It is safe for concurrent use, and need not be released. Its methods
// fail only if the scratch files cannot be read.
type View struct {
	// tree holds the entries in memory. They hide those of base, which is nil until the mirror outgrows its memory.
	tree *btree.BTreeG[Change]
	base *snapshot
	// size is the memory of tree in bytes.
	size int
	// cloning serializes the calls of tree.Clone.
	cloning sync.Mutex
}

func newView(base *snapshot) *View {
	return &View{tree: btree.NewG(treeDegree, func(a, b Change) bool { return a.key < b.key }), base: base}
}

// With returns the view that results from the changes. It shares its memory with v.
func (v *View) With(changes ...Change) *View {
	if len(changes) == 0 {
		return v
	}
	v.cloning.Lock()
	next := &View{tree: v.tree.Clone(), base: v.base, size: v.size}
	v.cloning.Unlock()
	for _, c := range changes {
		apply := next.tree.Delete
		if c.record != nil || v.base != nil {
			apply = next.tree.ReplaceOrInsert
			next.size += c.size()
		}
		if old, ok := apply(c); ok {
			next.size -= old.size()
		}
	}
	return next
}

// Get returns a copy of the entry for key, or nil.
func (v *View) Get(key string) (*backend.Entry, error) {
	c, err := v.find(key)
	return c.entry(), err
}

func (v *View) find(key string) (Change, error) {
	if c, ok := v.tree.Get(Change{key: key}); ok {
		return c, nil
	}
	if v.base == nil {
		return Change{key: key}, nil
	}
	return v.base.find(key)
}

// List is backend.Backend.List, except that the result has no indexes outside its entries. It takes time in
// proportion to the names that it returns.
func (v *View) List(q backend.ListQuery) (*backend.ListResult, error) {
	r := &backend.ListResult{}
	for from, again := max(q.Prefix, q.After), true; again && !r.More; {
		again = false
		err := v.ascend(q.Prefix, from, func(c Change) bool {
			name, folded := q.Fold(c.key)
			switch {
			case name <= q.After:
			case q.Limit > 0 && len(r.Items) == q.Limit:
				r.More = true
			case q.Values && !folded:
				r.Items = append(r.Items, backend.ListItem{Name: name, Entry: c.entry()})
			default:
				r.Items = append(r.Items, backend.ListItem{Name: name, Folded: folded})
			}
			if folded {
				from, again = name+beyond, true
			}
			return !folded && !r.More
		})
		if err != nil {
			return nil, err
		}
	}
	return r, nil
}

// ascend visits the keys under prefix in order, beginning at from, until visit returns false. A record is valid
// only during the call of visit, which must not read any view.
func (v *View) ascend(prefix, from string, visit func(Change) bool) error {
	if !strings.HasPrefix(from, prefix) {
		return nil
	}
	to := prefix + beyond
	return v.base.scan(from, to, func(next func() (Change, bool)) {
		stored, ok := next()
		more := true
		v.tree.AscendRange(Change{key: from}, Change{key: to}, func(c Change) bool {
			for ; more && ok && stored.key <= c.key; stored, ok = next() {
				more = stored.key == c.key || visit(stored)
			}
			more = more && (c.record == nil || visit(c))
			return more
		})
		for ; more && ok; stored, ok = next() {
			more = visit(stored)
		}
	})
}
