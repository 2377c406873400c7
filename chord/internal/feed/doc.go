// Package feed serves the change feed on a node. It runs the protocol of package chord/internal/protocol/feed over the
// mesh (ring.go), and answers that protocol's requests from the store (member.go).
//
// A call that waits holds no request of its own. While anybody waits, the node long-polls each member for the keys
// that it appends to its log (tail.go), and wakes only the calls whose scope contains one of them (waiters.go).
// The other calls' cursors move past those entries without reading them. The tails decide only when a call looks
// again; what it reports always comes from the protocol.
package feed
