package acl

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// Rights describes what a caller may do.
type Rights struct {
	// Accessor identifies the token without revealing its secret. Name describes it for people.
	Accessor, Name string
	// Suspended, if not empty, says why the token has no rights, whatever its other policies allow.
	Suspended string
	// all is set if everything is allowed.
	all bool
	// sets holds the rules of each policy. They are combined at each lookup, so that all tokens share one copy.
	sets []*rules
}

// AllRights returns rights that allow everything.
func AllRights(accessor, name string) *Rights {
	return &Rights{Accessor: accessor, Name: name, all: true, sets: []*rules{managementRules}}
}

// newRights combines the rules of several policies.
func newRights(accessor, name string, policies []*rules) *Rights {
	r := &Rights{Accessor: accessor, Name: name, sets: policies}
	r.all = r.May(Write, ACL, "") && r.May(Write, Operator, "") &&
		!slices.ContainsFunc(named, func(what Resource) bool { return !r.MayAll(Write, what, "") })
	return r
}

// combined returns the level that prevails among the policies for one rule, or zero if none has the rule.
func (r *Rights) combined(levelIn func(*rules) Level) (level Level) {
	for _, set := range r.sets {
		if l := levelIn(set); l.overrides(level) {
			level = l
		}
	}
	return level
}

// level returns the access level for a name. An exact rule takes precedence over the longest matching
// prefix.
func (r *Rights) level(what Resource, name string) Level {
	if what == Operator || what == ACL {
		return max(Deny, r.combined(func(set *rules) Level { return set.plain[what] }))
	}
	if l := r.combined(func(set *rules) Level { return set.exact[what][name] }); l != 0 {
		return l
	}
	return r.prefixLevel(what, name)
}

// prefixLevel returns the access level for a name according to the prefix rules alone.
func (r *Rights) prefixLevel(what Resource, name string) Level {
	longest, level := 0, Level(0)
	for _, set := range r.sets {
		if n, l := set.longestPrefix(what, name); n > longest || n == longest && l.overrides(level) {
			longest, level = n, l
		}
	}
	return max(Deny, level)
}

// levelAt returns the access level for an exact name, or that which the names under a prefix inherit.
func (r *Rights) levelAt(what Resource, at Root) Level {
	if at.Exact {
		return r.level(what, at.Name)
	}
	return r.prefixLevel(what, at.Name)
}

// rulesUnder yields each policy's rules for the names that begin with prefix. Another policy may override the
// level of a rule; levelAt returns the one that prevails.
func (r *Rights) rulesUnder(what Resource, prefix string) iter.Seq2[Root, Level] {
	return func(yield func(Root, Level) bool) {
		for _, set := range r.sets {
			for kind, names := range []map[string]Level{set.exact[what], set.prefix[what]} {
				for name, l := range names {
					if strings.HasPrefix(name, prefix) && !yield(Root{Name: name, Exact: kind == 0}, l) {
						return
					}
				}
			}
		}
	}
}

// May reports whether the caller has at least the given access level on a name of a resource.
func (r *Rights) May(need Level, what Resource, name string) bool {
	return r.all || r.level(what, name) >= need
}

// MayAll reports whether the caller has at least the given access level on every name that begins with
// prefix.
func (r *Rights) MayAll(need Level, what Resource, prefix string) bool {
	if r.all {
		return true
	}
	if r.prefixLevel(what, prefix) < need {
		return false
	}
	for at, l := range r.rulesUnder(what, prefix) {
		if l < need && r.levelAt(what, at) < need {
			return false
		}
	}
	return true
}

// MaySome reports whether some key under prefix may be readable, in which case its folder is visible.
func (r *Rights) MaySome(prefix string) bool { return r.maySome(Read, Key, prefix) }

func (r *Rights) maySome(need Level, what Resource, prefix string) bool {
	if r.all || r.prefixLevel(what, prefix) >= need {
		return true
	}
	for at, l := range r.rulesUnder(what, prefix) {
		if l >= need && r.levelAt(what, at) >= need {
			return true
		}
	}
	return false
}

// A permission is an access level for a name or a prefix.
type permission struct {
	what  Resource
	at    Root
	level Level
}

func (p permission) String() string {
	switch {
	case p.what == Operator || p.what == ACL:
		return fmt.Sprintf("%s on %s", p.level, p.what)
	case p.at.Exact:
		return fmt.Sprintf("%s on %s %q", p.level, p.what, p.at.Name)
	}
	return fmt.Sprintf("%s on %s_prefix %q", p.level, p.what, p.at.Name)
}

// beyond yields the permissions that r has and other lacks, some of them repeatedly. The access level changes
// only where one of the two has a rule, so it is enough to compare them there.
func (r *Rights) beyond(other *Rights) iter.Seq[permission] {
	return func(yield func(permission) bool) {
		compare := func(what Resource, at Root) bool {
			l := r.levelAt(what, at)
			if l == List {
				l = Read
			}
			return l <= other.levelAt(what, at) || yield(permission{what, at, l})
		}
		if !compare(Operator, Root{Exact: true}) || !compare(ACL, Root{Exact: true}) {
			return
		}
		for _, what := range named {
			for _, side := range []*Rights{r, other} {
				for at := range side.rulesUnder(what, "") {
					if !compare(what, at) {
						return
					}
				}
			}
		}
	}
}
