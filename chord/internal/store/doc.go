// Package store is a member's durable storage: a Pebble database with group commit and fail-stop handling
// of disk errors. It holds the cells of the member's keys, the marks of its shards, its open votes on
// transactions, a log of the cells that it has written, the ring's configurations, and the member's identity
// and boot count. No other package opens this database. (A host's mirror, in internal/host/mirror, keeps its
// scratch files in a Pebble database of its own.)
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// # Durability
//
// A single goroutine, the committer, collects the pending writes of all shards, writes them as one Pebble
// batch, waits for the sync, and only then acknowledges them. At most one batch of cells is in flight at a
// time, and writes that arrive during a sync share the next one.
//
// Pebble makes a batch readable before its sync has returned. A crash at that point loses the batch, so its
// contents must not be exposed:
//
//   - Load may return a cell that is not synced yet. It is meant only for the shard, which tracks its own
//     unsynced writes and holds back anything that depends on them.
//   - Scan waits for the batch that is in flight when the scan ends. Its cells are safe to expose.
//   - Changes and ReadLog report a key only after its write is durable.
//   - Barrier provides the same wait for any other read.
//
// # Disk failures
//
// The first failed write or sync fails the store permanently. From then on it acknowledges no writes, reads
// return the failure, and OnFail is called once. Only a restart recovers, because after a failed sync the
// contents of the disk are unknown (Rebello et al., "Can Applications Recover from fsync Failures?", 2020).
// The failure leaves no mark in the directory.
//
// Depending on the file, Pebble reacts to a failed write with Logger.Fatalf, a panic that leaves its locks
// held, or endless retries. The store therefore never lets Pebble see one. The file system below Pebble
// records the first failure and silently discards all later writes. On disk, this looks as if the process
// had crashed at that moment, which the crash tests cover. In the process, Pebble can still be closed.
//
// # Damaged tables
//
// A checksum mismatch or an EIO in a table fails only the reads that depend on that block. Reads, compactions and
// the scrub (scrub.go) find such damage. Damage reports the keys that it may affect, and Repair replaces the table.
// An EIO counts as damage only once it has lasted; see disk_errors.go.
//
// Each member scrubs its tables at least once a day, but it reads the manifest and the write-ahead log only at a
// start. receipt.go and wal_check.go detect what those have lost. They miss a lost end of the log in two cases,
// which leave only the check by the member's peers (package chord/internal/protocol/restart):
//
//   - The lost writes are those just before a power loss, which the kernel had not yet noted in the unsynced
//     receipt file. A disk that ignores syncs has the same effect.
//   - The receipt file is lost too.
//
// The member gives up the whole store (abandon.go) if the damage hits rows that only it has (span.go), if the
// repair would be too large, or if the damage keeps it from following a ring change.
//
// # Disk space
//
// A cell is one row, so an intent or a fenced delete writes the old value again, and a tombstone frees nothing
// until a compaction reaches that value. The store therefore manages its own space:
//
//   - The committer records where it leaves garbage (garbage.go), and the compactor compacts those ranges in small
//     steps (reclaim.go), more eagerly as the disk fills up (compactor.go).
//   - A compaction that does not fit is abandoned (disk_compaction.go), because any other failed write fails the
//     store.
//   - A write that finds the disk full releases a part of the reserve (reserve.go).
//
// File system snapshots, as on ZFS or btrfs, keep the blocks of removed files. While they exist, neither the
// reserve nor a compaction frees space.
//
// The change log (log.go) is trimmed by its size and by the number of restarts, never by age. The directory
// therefore grows until the log is full even if the number of keys does not, and the names of deleted keys stay on
// disk until later writes push them out.
//
// # The data directory
//
//	FORMAT        the directory's format, and whether it is new, ready or refused as stale (format.go)
//	LOCK          the lock that keeps a second process out (directory.go)
//	RECEIPT       the number of the last batch (receipt.go)
//	db/           Pebble's tables, manifest and write-ahead log
//	db/AGES       the ages of expiring keys at the last stop, without which they only last longer (ages.go)
//	reserve/      space for a full disk, which a copy of the directory does not need (reserve.go)
//	NO_BOOTSTRAP  the marker of a member that has left its ring or was removed (discard.go)
//	damaged-N/    the damaged stores that were set aside (set_aside.go)
//
// The agent adds api.sock, its socket for commands, and ADDRESSES, the last addresses of the host names that it
// uses.
package store
