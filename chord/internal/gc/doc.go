// Package gc is garbage collection. It removes tombstones once all owners hold them (tombstones.go),
// finishes transactions whose coordinator has died (txn_recovery.go), and compacts the store on request
// (compact.go). Package chord/internal/protocol/tombstone is the protocol for tombstones.
package gc
