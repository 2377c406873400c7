// Package list runs linearizable listings. It asks the members for pages of their cells (list.go), answers
// those requests from the local store (scan.go), and lets concurrent callers share one listing (shared.go).
// Package chord/internal/protocol/listing is the algorithm.
package list
