// Package repair runs anti-entropy: members compare digests of the keys that they share, and copy the cells
// that differ. It also serves the pages and cells that a ring change copies (pages.go, transfer.go), and
// the operator's verify command (verify.go). Package chord/internal/protocol/antientropy is the comparison.
//
// # Damaged tables
//
// refill.go copies the cells of a damaged table from the other owners. It runs a round for each key, because a
// round already handles fences, promises, tombstones and joint configurations. A key can be refilled if a quorum of
// its copies is intact, or if one intact copy is as new as the lost one (register/unreadable.go). Until then,
// whatever needs that key fails, and the member serves the others.
package repair
