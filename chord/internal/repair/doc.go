// Package repair runs anti-entropy: members compare digests of the keys that they share, and copy the cells
// that differ. It also serves the pages and cells that a ring change copies (pages.go, transfer.go), and
// the operator's verify command (verify.go). Package chord/internal/protocol/antientropy is the comparison.
package repair
