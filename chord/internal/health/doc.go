// Package health runs the node's health checks (problems.go, gossip.go, zones.go), and reports the state of
// the node, the ring and single keys to operators (status.go, margin.go, ring.go, locate.go).
//
// A member is removed only if it seems not to run (core.Peers.Alive), but it counts toward the reported quorum only
// if it serves requests (core.Peers.Condition). The probes that show this do not touch the disk. A member times its
// own syncs and reads instead, so a disk that stalls in an idle ring is noticed only after its next use.
package health
