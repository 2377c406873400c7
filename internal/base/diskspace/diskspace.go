// Package diskspace defines how full a disk is, and what a member and whatever shares its disk may do at each level.
package diskspace

// Space is the free and total space of a disk, in bytes. The zero value means that its size is unknown, and is Ample.
type Space struct{ Free, Total uint64 }

// A Level says how full a disk is. What holds at one level also holds at the higher ones.
//
// Beyond these, a store that has nearly used up its reserve is exhausted, and takes only plain deletes; see
// store.Store.Exhausted.
type Level int

const (
	// Ample restricts nothing.
	Ample Level = iota
	// Low makes a member warn.
	Low
	// Scarce makes the store compact eagerly.
	Scarce
	// Full makes a member reject new keys and larger values, also from repairs and ring changes. It keeps the rest of
	// the disk for deletes, compactions and takeovers.
	Full
	// Critical makes writes wait for compactions. It stops the copies that may use part of a full disk: those of a
	// forced removal, and of a ring change that found the disk full.
	Critical
)

// maxGrowth is how many bytes one write may add to a value on a full disk.
const maxGrowth = 64

// LargestRewrite returns the size of the largest value with which a full member replaces one of the given size. Hosts
// mark a token, a lease or a mount before they delete it, so they could not free space without some growth.
func LargestRewrite(size int) int { return size + min(size/4, maxGrowth) }

// threshold returns the free space below which a disk of the given size has a level.
func threshold(level Level, total uint64) uint64 {
	switch level {
	case Low:
		return max(total/100*15, threshold(Scarce, total))
	case Scarce:
		return MinFree(total) * 3 / 2
	case Full:
		return MinFree(total)
	}
	return MinFree(total) / 2
}

// Level returns the highest level that the disk has.
func (s Space) Level() Level {
	level := Critical
	for level > Ample && s.Free >= threshold(level, s.Total) {
		level--
	}
	return level
}

// Until returns how many bytes fit on the disk before it has a level above Ample.
func (s Space) Until(level Level) uint64 { return s.Free - min(s.Free, threshold(level, s.Total)) }

// MinFree returns the free space below which a disk of the given size is Full.
func MinFree(total uint64) uint64 { return min(max(total/20, 256<<20), 2<<30, total/4) }

// Headroom returns the free space that snapshots and scratch files leave on a member's disk of the given size.
func Headroom(total uint64) uint64 { return 2 * MinFree(total) }

// Reserve returns the space that a member sets aside on a disk of the given size, if its tables have the given size.
// It covers a WAL replay and the largest compaction, both of which grow with the store.
func Reserve(total, tables uint64) uint64 {
	return min(48<<20+tables, 128<<20+tables/16, 1<<30, total/8)
}
