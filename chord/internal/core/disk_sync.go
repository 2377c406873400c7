package core

import (
	"context"
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
)

// Flush waits until all writes submitted to the store are durable.
func (c *Core) Flush(ctx context.Context) error {
	if c.Store == nil {
		return nil
	}
	done := make(chan error, 1)
	c.Store.Commit(0, nil, func(_ uint64, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// AwaitDurable waits until everything that has been read from the store so far is durable.
func (c *Core) AwaitDurable(ctx context.Context) error {
	if !barrier.Holds(barrier.LoadDurable) {
		return nil
	}
	done := make(chan error, 1)
	c.Store.Barrier(func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errors.New("the disk did not sync in time")
	}
}

// The fixed timeouts suit syncs of up to fastSync. A step that writes may wait for syncsPerStep slower ones: for
// two marks, a promise and an accept, each behind the sync in progress.
const fastSync, syncsPerStep = 100 * time.Millisecond, 8

// SetQuorumSyncTime records how long the disks of a quorum take to sync.
func (c *Core) SetQuorumSyncTime(d time.Duration) { c.quorumSync.Store(int64(d)) }

// SyncTime returns how long a sync takes at a quorum or at this member, or 0 if both are fast.
func (c *Core) SyncTime() time.Duration {
	d := time.Duration(c.quorumSync.Load())
	if c.Store != nil {
		d = max(d, c.Store.RecentSyncLatency())
	}
	if d <= fastSync {
		return 0
	}
	return min(d, MaxSyncTime)
}

// ExtendForSyncs adds the time that slow disks need for some consecutive writes to a timeout.
func (c *Core) ExtendForSyncs(timeout time.Duration, writes int) time.Duration {
	return timeout + time.Duration(writes*syncsPerStep)*c.SyncTime()
}

// SyncsSlowly reports whether this member's own syncs are too slow for the fixed timeouts.
func (c *Core) SyncsSlowly() bool { return c.Store != nil && c.Store.RecentSyncLatency() > fastSync }
