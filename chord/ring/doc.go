// Package ring implements consistent hashing, which assigns keys to members. It defines identifiers, the
// five hashes of a key, virtual nodes (called tokens here), owner sets, zones, configurations, quorums and
// Chord's finger tables.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// The package is pure: it uses no goroutines, clocks, sockets, files or logs, and imports only the standard
// library.
//
// It draws on Chord (Stoica et al. 2001) for the identifier circle, successors and fingers, Dynamo
// (DeCandia et al. 2007, section 6.2) for virtual nodes, and Raft (Ongaro 2014, section 4.3) for joint
// configurations. docs/design.md lists the differences and their reasons.
//
// # Zones
//
// zone.go defines the cap on a zone's owners and the weight of a set of members. The number of copies is the
// largest, from three up to Side.Replicas, that the weight of all members reaches. The zones 1+1+1 and 3+1+1 thus
// keep three copies, and 2+2+1, 4+4+1 and 5+2+2 keep five. Placement only skips the members of a full zone, so a
// key that already satisfies the cap keeps its owners when a ring adopts zones.
//
// A get, a write or the renewal of a session needs only the quorum of one key. Listings, the change feed, fences,
// snapshots, ring changes and the search for a session's keys need members that cover the ring (covers.go). All of
// them continue without one zone. If that zone weighs exactly f, the failure of any other member stops them.
package ring
