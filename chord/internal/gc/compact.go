package gc

import (
	"context"
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// cutPoll is how often Compact checks whether the snapshots that it waits for have ended.
const cutPoll = 100 * time.Millisecond

// Compact implements ringadmin.Compactor. It needs no quorum.
func (c *Collector) Compact(ctx context.Context) (*ringadmin.CompactReport, error) {
	if c.core.Store == nil {
		return nil, backend.Errorf(backend.Invalid, "", "%q is a client and stores nothing; compact a member instead", c.core.Name)
	}
	before, err := c.core.Store.Stats()
	if err != nil {
		return nil, compactError(err)
	}
	for c.core.Store.HasCuts() {
		if err := core.Sleep(ctx, cutPoll); err != nil {
			return nil, backend.Errorf(backend.NotReady, "", "a snapshot or a long listing still reads the old values; compact again when it has ended: %w", err)
		}
	}
	err = c.core.Store.Reclaim(ctx)
	c.core.UpdateDiskSpace() // writes resume now, not at the next periodic measurement
	if err != nil {
		return nil, compactError(err)
	}
	after, err := c.core.Store.Stats()
	if err != nil {
		return nil, compactError(err)
	}
	report := &ringadmin.CompactReport{Name: c.core.Name, BytesBefore: before.DiskBytes, BytesAfter: after.DiskBytes}
	space := c.core.DiskSpace()
	report.DiskFree, report.DiskTotal, report.Full = space.Free, space.Total, c.core.DiskFull()
	c.core.Log.Info("compacted the data directory", "before", report.BytesBefore, "after", report.BytesAfter)
	return report, nil
}

func compactError(err error) error {
	switch {
	case errors.Is(err, store.ErrNoSpace):
		return backend.Errorf(backend.NotReady, "", "a part of the store was not compacted; delete more keys, remove other files or enlarge the disk, then compact again: %w", store.ErrNoSpace)
	case errors.Is(err, store.ErrClosed):
		return backend.Errorf(backend.Closed, "", "the member stopped during the compaction: %w", err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return backend.Errorf(backend.UnknownOutcome, "", "the compaction timed out; its progress is kept, so compact again with a longer timeout: %w", err)
	}
	return backend.Errorf(backend.Internal, "", "the compaction failed: %w", err)
}
