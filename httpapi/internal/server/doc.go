// Package server implements the HTTP API. Package httpapi exposes it, and docs/http-api.md specifies it.
//
// A table (routes.go) declares each route's pattern, required permission, audit rule and lane. The gate
// (gate.go) enforces that declaration before the handler runs. Handlers reach the keys through a backend
// that checks the caller's current permissions again for each key (aclbackend.go).
//
// The handlers are grouped by subject: kv_*.go for keys, listing*.go for listings, watch.go,
// blocking_*.go and polled.go for blocking queries, txn*.go for one-shot transactions, tx.go for
// interactive ones, catalog*.go for services, and acl.go, agent.go, ring.go, session.go, snapshot.go and
// restore.go for the routes of those names.
//
// # What requests share
//
// Each kind of request has slots of its own (lane.go), and all bodies and all responses share a budget of bytes each
// (budget.go). Package connlimit bounds what a client holds before it has a slot. These bounds are not divided among
// tokens, so one application can delay another. They count payload: decoded copies and garbage make the process take
// several times as much memory.
package server
