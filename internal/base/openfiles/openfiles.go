// Package openfiles reports the process's limit on open files, and the store's share of it.
package openfiles

const (
	// unlimited stands in for a higher limit, or for none.
	unlimited = 1 << 20
	// maxTables is how many tables a store keeps open if the limit allows.
	maxTables = 512
)

// Tables returns how many tables a store may keep open under a limit. The store fails if it runs out of descriptors,
// so it must fit beside all the connections that the node accepts.
func Tables(limit int) int { return min(limit/8, maxTables) }
