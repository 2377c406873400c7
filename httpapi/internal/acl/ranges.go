package acl

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// This file derives from the key rules which parts of the key space a caller may read, so that a listing
// can skip the other parts instead of reading them.

// MayAny reports whether some name of a resource has at least the given level.
func (r *Rights) MayAny(need Level, what Resource) bool { return r.maySome(need, what, "") }

// A Root is an exact name or a prefix. Rules below a prefix may deny parts of it.
type Root struct {
	Name  string
	Exact bool
}

// ReadableRoots returns, in key order, disjoint roots that cover every readable key under prefix.
func (r *Rights) ReadableRoots(prefix string) []Root {
	if r.all || r.prefixLevel(Key, prefix) >= Read {
		return []Root{{Name: prefix}}
	}
	var all, keys []Root
	for at := range r.rulesUnder(Key, prefix) {
		switch {
		case r.levelAt(Key, at) < Read:
		case at.Exact:
			keys = append(keys, at)
		default:
			all = append(all, at)
		}
	}
	all = append(all, keys...)
	// The sort is stable, so a prefix precedes the key of the same name.
	slices.SortStableFunc(all, func(a, b Root) int { return strings.Compare(a.Name, b.Name) })
	var roots []Root
	for _, root := range slices.Compact(all) {
		if n := len(roots); n == 0 || roots[n-1].Exact || !strings.HasPrefix(root.Name, roots[n-1].Name) {
			roots = append(roots, root)
		}
	}
	return roots
}

// MixedFolders returns the folders of a listing that may hold both readable and denied keys. In any other folder, a key is
// readable if the folder's own name is.
func (r *Rights) MixedFolders(q backend.ListQuery) map[string]bool {
	mixed := map[string]bool{}
	for at := range r.rulesUnder(Key, q.Prefix) {
		if folder, folded := q.Fold(at.Name); folded && (r.levelAt(Key, at) >= Read) != (r.prefixLevel(Key, folder) >= Read) {
			mixed[folder] = true
		}
	}
	return mixed
}

// KeyScope returns a digest of the rules that decide which keys under prefix are readable. Callers with the
// same digest can read the same keys there.
func (r *Rights) KeyScope(prefix string) string {
	lines := []string{fmt.Sprint(r.all || r.prefixLevel(Key, prefix) >= Read)}
	if !r.all {
		for at := range r.rulesUnder(Key, prefix) {
			lines = append(lines, fmt.Sprintf("%t %q %t", at.Exact, at.Name, r.levelAt(Key, at) >= Read))
		}
	}
	slices.Sort(lines)
	digest := sha256.Sum256([]byte(strings.Join(slices.Compact(lines), "\n")))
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
	for at := range r.rulesUnder(Key, "") {
		consider(at.Name)
		if at.Exact {
			consider(at.Name + "\x00")
		} else {
			consider(prefixEnd(at.Name))
		}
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
