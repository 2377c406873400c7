// Package backend defines the storage interface between chord-plugin and its hosts: a linearizable
// key/value store with optional transactions, watches, a change feed, sessions, locks and fencing. The
// types, operations, error codes and limits in this package are together called the contract.
//
// The ring, the in-memory backend, the plugin client and the HTTP client all implement Backend. Package
// backendtest is the conformance suite that each of them passes.
//
// Most services need little more than these functions, which work on every Backend:
//
//	Modify   reads, changes and stores a value, safely among many writers
//	Follow   yields the entries under a prefix, and then their changes
//	Lead     elects a leader, and fences off its predecessors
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
//	backend/hosting      the core of an adapter for a host like Vault
//	backend/vault        the adapter for Vault, a module of its own
//	backend/openbao      the adapter for OpenBao, likewise
//
// The packages agent, agent/command, chord/ring, gossip and mesh can be imported too, but they are the implementation,
// and change in any release. In the others, the names that the README and the manual show keep working.
package backend
