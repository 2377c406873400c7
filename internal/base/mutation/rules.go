package mutation

import "slices"

// Rules is the set of a package's rules, indexed by the package's own constants. At most one of them is
// disabled.
type Rules struct {
	names  []string
	broken int
}

// New returns a set of the named rules, all enabled.
func New(names ...string) *Rules { return &Rules{names, -1} }

// Names returns the names of the rules.
func (r *Rules) Names() []string { return slices.Clone(r.names) }

// Has reports whether the set has a rule with the given name.
func (r *Rules) Has(name string) bool { return slices.Contains(r.names, name) }

// Holds reports whether a rule is enabled.
func (r *Rules) Holds(number int) bool { return number != r.broken }

// Break disables the named rule and enables all others. The empty name enables all rules. Break panics if
// no set has a rule with that name.
func Break(name string, sets ...*Rules) {
	found := name == ""
	for _, r := range sets {
		r.broken = slices.Index(r.names, name)
		found = found || r.broken >= 0
	}
	if !found {
		panic("mutation: there is no rule " + name)
	}
}
