// Package diskspace defines when a disk counts as full, for a member's store and for whatever shares its disk.
package diskspace

// MinFree returns the free space below which a member rejects new data, on a disk of the given size.
func MinFree(total uint64) uint64 { return min(max(total/20, 256<<20), 2<<30, total/4) }

// Headroom returns the free space that snapshots and scratch files leave on a member's disk of the given size.
func Headroom(total uint64) uint64 { return 2 * MinFree(total) }

// Critical reports whether a full disk has also used half of the space that MinFree keeps free.
func Critical(free, total uint64) bool { return free < CriticalFree(total) }

// CriticalFree returns the free space below which a disk of the given size is Critical.
func CriticalFree(total uint64) uint64 { return MinFree(total) / 2 }

// Reserve returns the space that a member sets aside on a disk of the given size, if its tables have the given size.
// It covers a WAL replay and the largest compaction, both of which grow with the store.
func Reserve(total, tables uint64) uint64 {
	return min(48<<20+tables, 128<<20+tables/16, 1<<30, total/8)
}
