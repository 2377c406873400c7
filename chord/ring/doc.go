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
package ring
