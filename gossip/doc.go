// Package gossip provides node discovery and failure detection with the SWIM protocol (Das et al. 2002) and
// its Lifeguard extensions (Dadgar et al. 2018). It wraps hashicorp/memberlist, and also spreads each
// node's ring ID and epoch.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// Gossip is only advisory. Key ownership is defined by the ring's configuration, which the members agree on
// by consensus.
//
// This package adds the following to memberlist:
//
//   - Admission control, which refuses nodes of other rings (admission.go).
//   - An observable Suspect state. memberlist does not expose its own, so each node also pings the others
//     itself (probe.go).
//   - Timeouts that follow the measured distance to each node (distance.go and ping.go).
//   - A distinction between Left and Dead (leave.go).
//   - Automatic rejoin for a node that is alone or has lost a member (rejoin.go and reconnect.go).
//   - An advertised address that follows its host name (follow.go and list.go).
//   - A warning for a node on loopback whose peers are on other machines (loopback.go).
//   - Detection of duplicate names and identities (conflict.go).
//   - Validation of all input before memberlist parses it (validate_stream.go and validate_packet.go).
//   - A Close that waits for connections and goroutines (transport.go).
//
// # Partitions and restarts
//
// Members that hold a quorum and can reach each other must serve, even if they have just restarted. No step of a
// restart therefore waits for a connection to an unreachable member to time out. A node joins its seeds
// concurrently (rejoin.go), and pings the others in every round until it is admitted (probe.go). Gossip lists a
// member's previous incarnation until that is dead or the new one is admitted, but Returning reports the new one,
// so that restarted members can dial and admit each other.
//
// If UDP is blocked, the mesh keeps a node alive (spare.go), but news such as a full disk spreads only through
// memberlist's much rarer exchanges over TCP.
//
// # Joining rules
//
// discovery.go decides which ring a node adopts, and scope.go compares the ring's name and datacenter. Seeds alone
// do not separate two nodes that both have no ring yet. If one contacts the other, they can end up in one ring if
// they have the same Config.Expect, or if the contacted node has no seeds. Only Config.RingName or
// Config.Datacenter prevents that. Two existing rings never merge.
package gossip
