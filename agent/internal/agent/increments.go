package agent

import (
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// checkIncrements rejects a snapshot_increment that does not fit the other settings.
func (c *Config) checkIncrements() error {
	if c.snapshotIncrement != 0 && c.snapshotIncrement >= c.snapshotInterval {
		return fmt.Errorf("%s: must be shorter than snapshot_interval, which is %v", c.label("snapshot_increment"), c.snapshotInterval)
	}
	return nil
}

// newChain returns the node's part in the ring's increments. It has a target of its own, so that increments go on
// while a snapshot is being saved.
func (s *snapshotSaver) newChain() *backup.Chain {
	return &backup.Chain{
		Ring: s.node.Instance, Jobs: s.node.backups.Jobs, Node: s.entry.Name, Interval: s.increment,
		Recipients: s.recipients, Use: s.target.clone().use, Admit: s.node.admitSave, Report: s.node.backups.SetIncrementError,
	}
}

func (s *snapshotSaver) recipients(ctx context.Context) (backup.Recipients, error) {
	terms, err := s.node.backups.Terms(ctx, s.terms)
	return terms.Recipients, err
}

// saveTo saves a snapshot. If any node saves increments, they continue from it.
func (s *snapshotSaver) saveTo(ctx context.Context, store backup.Store) (backup.Saved, error) {
	_ = s.node.lookForMarks(ctx, 0) // If the target is at fault, the save says so.
	if err := s.node.replacement.refusal(); err != nil {
		return backup.Saved{}, err
	}
	_ = s.node.backups.Update(ctx, nil) // The last copy of the list is only seconds old.
	terms, err := s.node.backups.Terms(ctx, s.terms)
	if err != nil {
		return backup.Saved{}, err
	}
	series := s.series
	series.Store, series.Keep, series.KeepDays, series.Recipients = store, terms.Keep, terms.KeepDays, terms.Recipients
	if s.increment == 0 && s.node.backups.Increments() == nil {
		return series.Save(ctx)
	}
	return s.chain.Rebase(ctx, series)
}
