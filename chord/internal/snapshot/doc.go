// Package snapshot reads the ring at a consistent cut, and restores snapshots. For a cut, all members pause
// briefly and keep a view of their stores (view.go), and the caller's node merges the views (cut.go). A
// restore takes the ring out of service and replaces its keys (restore.go). Packages chord/internal/protocol/cut
// and restore are the algorithms.
package snapshot
