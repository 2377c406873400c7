package agent

import (
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

// maxIncrements bounds the increments in snapshot_dir, because a restore lists all of them.
const maxIncrements = 250_000

// checkIncrements rejects a snapshot_increment that does not fit the other settings.
func (c *Config) checkIncrements() error {
	if c.snapshotIncrement == 0 {
		return nil
	}
	label := c.label("snapshot_increment")
	if c.snapshotIncrement >= c.snapshotInterval {
		return fmt.Errorf("%s: must be shorter than snapshot_interval, which is %v", label, c.snapshotInterval)
	}
	if files := int64(c.snapshotInterval/c.snapshotIncrement) * int64(c.snapshotKeep); files > maxIncrements {
		return fmt.Errorf("%s: snapshot_dir would hold up to %d increments, and the limit is %d; "+
			"raise this setting, or lower snapshot_keep", label, files, maxIncrements)
	}
	return nil
}

// newChain returns the node's part in the ring's increments. It has a target of its own, so that increments go on
// while a snapshot is being saved.
func (s *snapshotSaver) newChain() *backup.Chain {
	target := &backupTarget{location: s.target.location, dataDir: s.target.dataDir, openBucket: s.target.openBucket}
	return &backup.Chain{
		Ring: s.node.Instance, Jobs: s.node.backups.Jobs, Node: s.entry.Name, Interval: s.increment,
		Recipients: s.series.Recipients, Use: target.use, Report: s.node.backups.SetIncrementError,
	}
}

// saveTo saves a snapshot. If any node saves increments, they continue from it.
func (s *snapshotSaver) saveTo(ctx context.Context, store backup.Store) (backup.Saved, error) {
	series := s.series
	series.Store = store
	if s.increment == 0 && s.node.backups.Increments() == nil {
		return series.Save(ctx)
	}
	return s.chain.Rebase(ctx, series)
}
