// Package diskspace defines when a disk counts as full, for a member's store and for whatever shares its disk.
package diskspace

// MinFree returns the free space below which a member rejects new data, on a disk of the given size.
func MinFree(total uint64) uint64 { return min(max(total/20, 256<<20), 2<<30, total/4) }
