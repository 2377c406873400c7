// Package snapshot reads the ring at a consistent cut, and restores snapshots. For a cut, all members pause
// briefly and keep a view of their stores (view.go), and the caller's node merges the views (cut.go). A
// restore takes the ring out of service and replaces its keys (restore.go). Packages chord/internal/protocol/cut
// and restore are the algorithms.
//
// # The steps of a cut
//
// withCut (cut.go) pauses and resumes the members. cut.Begin then decides the keys that changed around the instant,
// and DecideAhead those among the first keys on which the views differ. Nothing has been sent up to here, so an
// undecided key only makes the snapshot start over, with new writes held back as for a listing. Once Each has begun
// to send the keys, an undecided one fails the snapshot.
package snapshot
