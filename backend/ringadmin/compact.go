package ringadmin

import "context"

// Compactor is a backend that can reclaim the disk space of deleted and overwritten values on request.
type Compactor interface {
	// Compact compacts the data directory of the member that receives the call, and returns when the space
	// is free. The member keeps serving in the meantime. If ctx ends first, the space reclaimed so far
	// stays free. Compact fails with Invalid on a node that stores nothing, and with NotReady if part of
	// the store cannot be compacted for lack of space.
	Compact(ctx context.Context) (*CompactReport, error)
}

// CompactReport is the result of a compaction.
type CompactReport struct {
	// Name is the member's name.
	Name string `json:"name"`
	// BytesBefore and BytesAfter are Status.DiskBytes before and after.
	BytesBefore uint64 `json:"bytes_before"`
	BytesAfter  uint64 `json:"bytes_after"`
	// DiskFree and DiskTotal describe the disk afterwards. For a member in memory, they describe the memory.
	DiskFree  uint64 `json:"disk_free"`
	DiskTotal uint64 `json:"disk_total"`
	// Full reports that the member still rejects writes that would grow its data.
	Full bool `json:"full"`
}
