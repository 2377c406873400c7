// Package backend defines the storage interface between chord-plugin and its hosts: a linearizable
// key/value store with optional transactions, watches, a change feed, sessions, locks and fencing. The
// types, operations, error codes and limits in this package are together called the contract.
//
// The ring, the in-memory backend, the plugin client and the HTTP client all implement Backend. Package
// backendtest is the conformance suite that each of them passes.
//
// This package imports only the standard library.
package backend
