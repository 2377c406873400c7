package backend

import "context"

// Compactor is a backend that can give the disk space of deleted and overwritten values back
// on request.
type Compactor interface {
	// Compact compacts the data directory of the one member that is asked, and returns when the
	// space is free. The member serves meanwhile. If ctx ends first, what was freed stays free.
	// The error is Invalid for a node that stores nothing, and NotReady if a part of the store
	// cannot be compacted for lack of space.
	Compact(ctx context.Context) (*CompactReport, error)
}

// CompactReport is the result of a compaction.
type CompactReport struct {
	// Name is the member's name.
	Name string `json:"name"`
	// BytesBefore and BytesAfter are Status.DiskBytes before and after.
	BytesBefore uint64 `json:"bytes_before"`
	BytesAfter  uint64 `json:"bytes_after"`
	// DiskFree and DiskTotal describe the disk afterwards. Both are 0 for a member in memory.
	DiskFree  uint64 `json:"disk_free"`
	DiskTotal uint64 `json:"disk_total"`
	// Full says that the member still refuses to store more.
	Full bool `json:"full"`
}

// SpaceChecker is a backend whose transactions store the values that they delete once more until
// they commit. A caller that does not need atomicity asks it before it deletes a tree.
type SpaceChecker interface {
	// HasRoomToRewrite reports false if a disk is full and the values under prefix are so large
	// that deleting them key by key is the quicker way out. It is advice: the transaction is
	// safe either way.
	HasRoomToRewrite(ctx context.Context, prefix string) (bool, error)
}
