// Package core holds what all components of a node share: the node's identity, store, mesh and gossip, the
// ring configuration that it works in, its life cycle, what it knows about its peers and its disk, and the
// helpers for RPCs.
//
// The core answers questions about that shared state. It implements no feature, and calls no component
// except through Hooks.
//
// # Ring time
//
// Safety never depends on a clock, but a mark cannot be taken back, and nodes reject timestamps that are too far
// ahead. Timestamps therefore come from the ring time, which clock.go defines. Package bootstrap compares the
// members' clocks, and the ring time moves by these rules:
//
//   - A member starts at its highest mark, because it cannot tell a wrong clock from a long downtime.
//   - It jumps forward to the median wall clock of a quorum, so that one wrong clock moves nothing.
//   - It jumps forward to another member's ring time, because that member cannot come back.
//   - A client follows the members, and nobody follows a client. One that is too far ahead starts over under a new
//     ID.
//
// # Timers and distance
//
// No setting depends on the distance between the members. Each timer has a base that suits one machine, and adds
// the round trips (roundtrips.go) and the slow syncs (disk_sync.go) that its step needs.
package core
