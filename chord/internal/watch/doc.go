// Package watch implements Watch, which blocks until the index of a key or prefix changes.
//
// All callers of one key or prefix share a target (watch.go). The node follows the change feed for its targets
// (follow.go), queues the keys that the feed reports (table.go), reads them linearizably (read.go), and wakes
// the callers if a stamp has changed. callers.go covers the changes that a prefix's index cannot show.
// poll.go replaces the change feed in rings that do not have it.
package watch
