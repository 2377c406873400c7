package migrate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Selection chooses keys by their names in the source. The zero value chooses all keys.
type Selection struct {
	// Only is the prefix that a key must have. Exclude lists prefixes that it must not have.
	Only    string
	Exclude []string
	// Exact makes Only a whole key.
	Exact bool
	// Partition and Namespace choose among the keys in a snapshot of Consul Enterprise. If both are empty,
	// all keys must be in the default namespace of the default partition.
	Partition, Namespace string
}

func (s *Selection) selects(key string) bool {
	return strings.HasPrefix(key, s.Only) && (!s.Exact || key == s.Only) &&
		!slices.ContainsFunc(s.Exclude, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

func (s *Selection) scope() scope { return scope{s.Partition, s.Namespace} }

// scope is a namespace of Consul Enterprise. An empty name stands for "default".
type scope struct{ partition, namespace string }

func (s scope) named() scope {
	return scope{cmp.Or(s.partition, "default"), cmp.Or(s.namespace, "default")}
}

func (s scope) equal(other scope) bool { return s.named() == other.named() }

// String describes the scope for messages.
func (s scope) String() string {
	s = s.named()
	return fmt.Sprintf("partition %.100q, namespace %.100q", s.partition, s.namespace)
}
