// Package kv implements a host's operations on keys (kv.go), transactions (txn.go) and sessions
// (sessions.go), and expires sessions and keys (expiry.go, with timeline.go for keys that outlive their
// owners). It validates each request, and translates between the types of package backend and those of the
// protocol. Packages txn and session are the algorithms.
package kv
