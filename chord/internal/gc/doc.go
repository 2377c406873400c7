// Package gc is garbage collection. It removes tombstones once all owners hold them (tombstones.go),
// finishes transactions whose coordinator has died (txn_recovery.go), and compacts the store on request
// (compact.go). Package chord/internal/protocol/tombstone is the protocol for tombstones.
//
// # While a member is away
//
// No tombstone is collected during a ring change, or while an owner of its key is down. With three zones every key
// has an owner in each, so a ring that has lost a zone keeps all tombstones until the zone returns or is removed.
// Gets and writes stay as fast, but snapshots and uncached listings read every tombstone. The tombstone of a fenced
// delete also keeps the old value.
package gc
