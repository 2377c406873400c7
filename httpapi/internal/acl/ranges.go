package acl

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// This file derives from the key rules which parts of the key space a caller may read, so that a listing
// can skip the other parts instead of reading them.

// MayAny reports whether some name of a resource has at least the given level.
func (r *Rights) MayAny(need Level, what Resource) bool {
	if r.all {
		return true
	}
	for _, rules := range []map[string]Level{r.exact[what], r.prefix[what]} {
		for _, l := range rules {
			if l >= need {
				return true
			}
		}
	}
	return false
}

// A Root is a readable key, or a readable prefix. Rules below a prefix may deny parts of it.
type Root struct {
	Name  string
	Exact bool
}

// ReadableRoots returns, in key order, disjoint roots that cover every readable key under prefix.
func (r *Rights) ReadableRoots(prefix string) []Root {
	if r.all || r.prefixLevel(Key, prefix) >= Read {
		return []Root{{Name: prefix}}
	}
	var all []Root
	for name, l := range r.prefix[Key] {
		if l >= Read && strings.HasPrefix(name, prefix) {
			all = append(all, Root{Name: name})
		}
	}
	for name, l := range r.exact[Key] {
		if l >= Read && strings.HasPrefix(name, prefix) {
			all = append(all, Root{Name: name, Exact: true})
		}
	}
	// The sort is stable, so a prefix precedes the key of the same name.
	slices.SortStableFunc(all, func(a, b Root) int { return strings.Compare(a.Name, b.Name) })
	var roots []Root
	for _, root := range all {
		if n := len(roots); n == 0 || roots[n-1].Exact || !strings.HasPrefix(root.Name, roots[n-1].Name) {
			roots = append(roots, root)
		}
	}
	return roots
}

// KeyScope returns a digest of the rules that decide which keys under prefix are readable. Callers with the
// same digest can read the same keys there.
func (r *Rights) KeyScope(prefix string) string {
	lines := []string{fmt.Sprint(r.all || r.prefixLevel(Key, prefix) >= Read)}
	if !r.all {
		for kind, rules := range []map[string]Level{r.exact[Key], r.prefix[Key]} {
			for name, l := range rules {
				if strings.HasPrefix(name, prefix) {
					lines = append(lines, fmt.Sprintf("%d %q %t", kind, name, l >= Read))
				}
			}
		}
	}
	slices.Sort(lines)
	digest := sha256.Sum256([]byte(strings.Join(lines, "\n")))
	return string(digest[:])
}

// NextReadable returns the lowest string at or after start that would be readable as a key. It returns
// false if there is none.
func (r *Rights) NextReadable(start string) (next string, ok bool) {
	if r.May(Read, Key, start) {
		return start, true
	}
	// The level changes only where the range of a rule begins or ends.
	consider := func(boundary string) {
		if boundary > start && (!ok || boundary < next) && r.May(Read, Key, boundary) {
			next, ok = boundary, true
		}
	}
	for name := range r.exact[Key] {
		consider(name)
		consider(name + "\x00")
	}
	for name := range r.prefix[Key] {
		consider(name)
		consider(prefixEnd(name))
	}
	return next, ok
}

// prefixEnd returns the lowest string above all strings that begin with prefix, or "" if there is none.
func prefixEnd(prefix string) string {
	end := []byte(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return string(end[:i+1])
		}
	}
	return ""
}
