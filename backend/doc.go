// Package backend is the Go API of chord-plugin: a linearizable key/value store with transactions and locks.
//
// Get a [Store] from plugin.Open, or from memory.New in a test. Most programs need only these calls:
//
//	store.Get      reads a key
//	store.Put      writes a key, optionally with a condition or a lifetime
//	store.Delete   removes a key
//	Items          iterates over the entries under a prefix
//	Modify         reads, changes and stores a value, safely among many writers
//	Transact       does the same for several keys, in a transaction
//	PopUnder       takes a job from a queue
//	Follow         yields the entries under a prefix, and then their changes
//	store.Lock     waits for a lock
//	store.TryLock  acquires a lock if it is free
//	FenceOf        makes a write conditional on a held lock
//	Lead           elects a leader, and fences off its predecessors
//
// Every error of the store is an [*Error], and matches one of the sentinels such as [ErrConflict]. Only after
// [ErrUnknownOutcome] may a write that has failed take effect.
//
// # Implementing a backend
//
// The types, operations, error codes and limits in this package are together called the contract. A backend implements
// [Backend] and any of the other interfaces that make up a Store; see [CapabilitiesOf]. The functions and methods whose
// names begin with Check validate its arguments. Package backendtest is the conformance suite, which the ring, the
// in-memory store, the plugin's client and the HTTP client all pass.
//
// This package depends on no other module.
//
// # Packages for users
//
//	backend              the contract
//	plugin               loads the binary as a plugin; plugin/proto is its protocol
//	plugin/builtin       links the plugin into its host's binary
//	plugin/plugintest    runs a ring of plugins in a test
//	httpapi              calls an agent, or serves any backend over HTTP
//	chord                runs a node in the caller's own process
//	backend/memory       a backend for a program's tests
//	backend/backendtest  the conformance suite for another backend
//	backend/ringadmin    a ring's status, members and backups, as an operator sees them
//	backend/hosting      the core of an adapter for a host like Vault
//	backend/vault        the adapter for Vault, a module of its own
//	backend/openbao      the adapter for OpenBao, likewise
//
// The packages agent, agent/command, chord/ring, gossip and mesh can be imported too, but they are the implementation,
// and change in any release. In the others, the names that the README and the manual show keep working.
package backend
