// Package activeserver finds the active Vault or OpenBao servers whose keys an operator is about to change, and makes them
// reload. A server caches its keys, so it would otherwise go on serving the old values. The package uses only the HTTP API,
// with the operator's token.
package activeserver

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A Change describes the keys that a command writes or deletes. The zero value changes none.
type Change struct {
	// under reports whether a key with a prefix is among them.
	under func(prefix string) bool
	// clusters has the prefixes of the clusters that their names suggest. With isOpen, there may be others.
	clusters []string
	isOpen   bool
}

// Under returns the change for which under reports whether it has a key with a prefix.
func Under(under func(prefix string) bool) Change { return Change{under: under, isOpen: true} }

// OfKey returns the change of one key.
func OfKey(key string) Change { return OfOps(backend.TxnOp{Verb: backend.VerbSet, Key: key}) }

// OfTree returns the change of all keys with a prefix.
func OfTree(prefix string) Change {
	return OfOps(backend.TxnOp{Verb: backend.VerbDeleteTree, Key: prefix})
}

// OfOps returns the change that a transaction makes.
func OfOps(ops ...backend.TxnOp) Change {
	var c Change
	ops = slices.DeleteFunc(slices.Clone(ops), changesNoData)
	for _, op := range ops {
		c.clusters = append(c.clusters, clustersOf(op.Key)...)
		c.isOpen = c.isOpen || op.Verb == backend.VerbDeleteTree
	}
	c.under = func(prefix string) bool {
		return slices.ContainsFunc(ops, func(op backend.TxnOp) bool {
			return strings.HasPrefix(op.Key, prefix) || op.Verb == backend.VerbDeleteTree && strings.HasPrefix(prefix, op.Key)
		})
	}
	return c
}

func changesNoData(op backend.TxnOp) bool {
	switch op.Verb {
	case backend.VerbSet, backend.VerbCAS, backend.VerbDelete, backend.VerbDeleteCAS, backend.VerbDeleteTree:
		return false
	case backend.VerbLock, backend.VerbUnlock:
		return ringkeys.IsHostLock(op.Key)
	}
	return true
}

// clustersOf returns the prefixes under which a key would be a server's.
func clustersOf(key string) (prefixes []string) {
	for rest, more := key, true; more; _, rest, more = strings.Cut(rest, "/") {
		if hostkeys.IsServerKey(rest) {
			prefixes = append(prefixes, key[:len(key)-len(rest)])
		}
	}
	return prefixes
}

// affects reports whether the change has a key of the cluster with a lock. Applications may keep theirs beside those.
func (c Change) affects(lock string) bool {
	cluster := strings.TrimSuffix(lock, hostkeys.ActiveLock)
	return slices.ContainsFunc(hostkeys.ServerFolders(), func(folder string) bool { return c.under(cluster + folder) })
}
