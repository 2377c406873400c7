// Package mesh is the RPC transport between the nodes of a ring. It keeps one multiplexed TCP connection
// per peer, in a routing table indexed by node ID.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// Send is one-way, and Call is a request with one response. Delivery is at most once: frames that are
// queued or in flight when a connection breaks are dropped, and only calls marked Repeatable are ever
// retransmitted. The register protocol depends on this.
//
// A frame is a 4-byte length followed by kind, type, request ID and body. Bodies are msgpack, and a body
// that is already a byte slice is sent as one msgpack bin. Senders append frames to the connection's queue,
// and a writer goroutine writes the whole queue at once, so frames that are queued together share a system
// call.
//
// If there are more members than MaxOutgoing, a node stays connected to its successors and Chord fingers
// (Stoica et al. 2001, section 4.3). It reaches the other members through the closest preceding node, using
// a relay envelope with a hop limit.
//
// The terms routing table, awaiting connections, 'peers' message and MaxOutgoing come from js2p, a
// peer-to-peer library for JavaScript.
package mesh
