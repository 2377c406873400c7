// Package backup stores snapshots. It verifies and encrypts them, names and prunes the files of a series, lets
// the nodes of a ring share one schedule, and tells every node when a snapshot is overdue.
//
// # Schedules
//
// The nodes claim each due snapshot by compare-and-set, and another takes over if the save fails or hangs
// (schedule.go). A series deletes only the files that the ring's ledger attributes to it (ledger.go, run.go), by the
// rules in retention.go.
//
// # Increments
//
// Package increment reads an increment, and chain.go stores it. The end of the chain is one register (head.go), which a
// node replaces by compare-and-set after it has stored and verified a file. rebase.go moves the chain to a new
// snapshot.
//
// An increment has the layout of a snapshot, with a line for each deleted key, and all ACL records if any has changed.
// Its name is inc-RING-SNAPSHOT-NUMBER-TIME-PARENT-TAG, followed by -acl if it has records (link.go).
//
//   - Each name has a random tag and the tag of its parent, so the target needs no lock and no conditional upload.
//   - Times are ring times, and rise along the chain, so one wrong clock cannot change which point is the latest.
//   - Names are ordered by snapshot, and readers and pruning list only a range of them. The cost of a point therefore
//     does not depend on the length of the history.
//   - Increments are never compacted. A series deletes those before the oldest snapshot that keeps its own
//     (chain_prune.go), so the writer never decrypts a file, and keeps no list of increments.
//
// Package points merges the files of a point into an ordinary snapshot. promotion.go tells a ring that another has
// taken over.
package backup
