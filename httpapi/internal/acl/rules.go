package acl

import "slices"

// Level is the access that a rule grants. Zero means that there is no rule.
type Level uint8

// The access levels, in ascending order.
const (
	Deny Level = 1 + iota
	Read
	// List is Consul's level for reading and listing. Here Read allows both.
	List
	Write
)

var levels = map[string]Level{"deny": Deny, "read": Read, "list": List, "write": Write}

func (l Level) String() string { return [...]string{"none", "deny", "read", "list", "write"}[l] }

// overrides reports whether l takes precedence when another policy sets a different level for the same
// name. Deny always wins, and otherwise the higher level does.
func (l Level) overrides(other Level) bool {
	return other == 0 || other != Deny && (l == Deny || l > other)
}

// A Resource is a kind of object that rules apply to.
type Resource string

// The resources. Operator and ACL have a single level each; the others have rules by name.
const (
	Key     Resource = "key"
	Session Resource = "session" // identified by its node's name
	Agent   Resource = "agent"   // identified by its node's name
	Service Resource = "service"
	Node    Resource = "node"
	// Operator covers changes to the ring, and ACL the management of tokens, policies and roles.
	Operator Resource = "operator"
	ACL      Resource = "acl"
)

// Consul's resources that do not exist here. Rules for them are validated and then ignored.
var (
	ignoredNamed = []string{"query", "event", "identity"}
	ignoredPlain = []string{"keyring", "mesh", "peering"}
)

// MaxRules is the size limit of a policy's rules, in bytes.
const MaxRules = 64 << 10

// rules holds the parsed rules of a policy, or those of a set of identities.
type rules struct {
	exact, prefix map[Resource]map[string]Level
	plain         map[Resource]Level
	// lengths holds the distinct lengths of each resource's prefixes, in ascending order.
	lengths map[Resource][]int
}

func newRules() *rules {
	return &rules{exact: map[Resource]map[string]Level{}, prefix: map[Resource]map[string]Level{}, plain: map[Resource]Level{}, lengths: map[Resource][]int{}}
}

func (r *rules) add(to map[Resource]map[string]Level, what Resource, name string, l Level) {
	if to[what] == nil {
		to[what] = map[string]Level{}
	}
	if l.overrides(to[what][name]) {
		to[what][name] = l
	}
	if i, found := slices.BinarySearch(r.lengths[what], len(name)); !found && r.prefix[what][name] != 0 {
		r.lengths[what] = slices.Insert(r.lengths[what], i, len(name))
	}
}

// longestPrefix returns the length and the level of the longest prefix rule that matches a name, or zeros.
func (r *rules) longestPrefix(what Resource, name string) (int, Level) {
	for _, n := range slices.Backward(r.lengths[what]) {
		if n <= len(name) {
			if l := r.prefix[what][name[:n]]; l != 0 {
				return n, l
			}
		}
	}
	return 0, 0
}

var named = []Resource{Key, Session, Agent, Service, Node}
