// Package costsim counts what operations cost: messages, syncs and bytes at each member, and latency in
// simulated time. It runs the production register shards, votes, transactions, listings and change feed, and
// passes every message of the registers and votes through its wire encoding. The only fault that it injects is a
// member that stops; package ringsim has the others.
//
// Links and disks have fixed delays, and computation takes no time. An operation's latency therefore gives
// its round trips if only the links have a delay, and its consecutive syncs if only the disks have one.
//
// Gossip, keepalives, anti-entropy, relays and the collection of tombstones are not simulated. Every node
// knows its distance to the others from the start.
//
// TestCosts counts each operation at a busy member, and fails if a count differs from testdata/costs.txt or from the
// manual's table of round trips. Its flag -update rewrites both, but not the upper bounds in goals_test.go.
package costsim
