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
package gossip
