package core

import (
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A disk can hang without returning an error, as a network volume does when its server is down. Its member
// still answers pings, but counts toward no write quorum. It cannot even issue ballots for its own callers,
// which needs register's durable high-water mark. It therefore announces that it is stalled. It keeps its
// place in the ring, and resumes when the disk does.

// StallTime is how long a single sync or read must take for the disk to count as stalled. A disk whose last two syncs
// took about as long is only slow, up to MaxSyncTime.
const StallTime, MaxSyncTime = 10 * time.Second, time.Minute

// UpdateDiskStall counts consecutive checks that find the disk overdue. One check is not enough, because the
// whole process may have been paused.
func (c *Core) UpdateDiskStall() {
	if c.Store != nil && max(c.Store.Syncing(), c.Store.Reading()) >= min(max(StallTime, 2*c.Store.RecentSyncLatency()), MaxSyncTime) {
		c.overdue.Add(1)
	} else if c.overdue.Swap(0) > 1 {
		c.Log.Info("the disk is responding again")
	}
}

// DiskStalled reports whether this member's disk is stalled.
func (c *Core) DiskStalled() bool { return c.overdue.Load() > 1 }

// SyncOverdue reports whether the sync in progress takes much longer than usual. The disk may be about to stall.
func (c *Core) SyncOverdue() bool {
	return c.Store != nil && c.Store.Syncing() > c.ExtendForSyncs(MemberTimeout, 1)
}

// StallReason is the message for writes that a stalled member rejects.
const StallReason = "the disk of this member is not responding; write at another member, or try again"

// CheckDiskStall returns an error if a write would have to wait for a stalled disk.
func (c *Core) CheckDiskStall(key string) error {
	if c.DiskStalled() {
		return backend.Errorf(backend.NotReady, key, StallReason)
	}
	return nil
}
