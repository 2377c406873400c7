package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

// snapshotSaver saves a node's scheduled snapshots, and tells the ring the results.
type snapshotSaver struct {
	node   *Node
	target *backupTarget
	series backup.Series // without its Store
	entry  backend.SnapshotSchedule
	log    hclog.Logger
	// usable is set once a probe or a save has succeeded, and until a probe fails.
	usable bool
}

// newSnapshotSaver returns nil without snapshot_dir. It does not touch the target.
func (c *Config) newSnapshotSaver(log hclog.Logger) (*snapshotSaver, error) {
	if c.snapshotDir == "" {
		return nil, nil
	}
	if backup.IsURL(c.snapshotDir) && c.OpenBucket == nil {
		return nil, fmt.Errorf("%s: an embedded node has no S3 client for %s; give a directory, "+
			"run the node as a plugin, or use chord-plugin snapshot save -every", c.label("snapshot_dir"), c.snapshotDir)
	}
	return &snapshotSaver{
		target: &backupTarget{location: c.snapshotDir, openBucket: c.OpenBucket},
		series: backup.Series{Name: "chord.snap", NameRing: true, Recipients: c.snapshotRecipients, Keep: c.snapshotKeep},
		entry:  backend.SnapshotSchedule{Target: c.snapshotDir, IntervalSeconds: c.snapshotInterval.Seconds()},
		log:    log,
	}, nil
}

// probe reports whether this node could save. A mistake would otherwise stay hidden until it has to take over.
func (s *snapshotSaver) probe(ctx context.Context) {
	err := s.target.probe(ctx)
	if err != nil && s.entry.Error == "" && ctx.Err() == nil {
		s.log.Warn("snapshot_dir is unusable; retrying", "error", err)
	}
	s.usable = err == nil
	s.report(ctx, err, nil)
}

// probeUntilUsable makes the first probe, and repeats one that has failed, so that its warning ends with its cause.
func (s *snapshotSaver) probeUntilUsable(ctx context.Context) {
	if !s.usable {
		s.probe(ctx)
	}
}

func (s *snapshotSaver) save(ctx context.Context) error {
	var saved backup.Saved
	err := s.target.use(ctx, func(store backup.Store) (err error) {
		series := s.series
		series.Store = store
		saved, err = series.Save(ctx)
		return err
	})
	if err != nil {
		s.report(ctx, err, nil)
		return err
	}
	s.usable = true
	s.log.Info("saved a scheduled snapshot", "file", saved.File, "keys", saved.Keys, "took", time.Since(saved.Time).Round(time.Millisecond))
	if saved.PruneError != nil {
		s.log.Warn("failed to delete old snapshots", "error", saved.PruneError)
	}
	s.entry.Last = saved.SavedSnapshot
	// This node now answers for the schedule, so the ring can forget those that are gone.
	members, err := s.node.Members(ctx)
	s.report(ctx, saved.PruneError, func(other backend.SnapshotSchedule) bool {
		return err == nil && !other.Command && !slices.ContainsFunc(members, func(m backend.Member) bool { return m.Name == other.Name && m.State == "alive" })
	})
	return nil
}

// report publishes the result of a save or a probe; see backup.Registry.Update.
func (s *snapshotSaver) report(ctx context.Context, result error, drop func(backend.SnapshotSchedule) bool) {
	if ctx.Err() != nil {
		return // a shutdown is no failure
	}
	if s.entry.Error = ""; result != nil {
		s.entry.Error = result.Error()
	}
	s.node.backups.SetOwn(s.entry)
	_ = s.node.backups.Update(ctx, drop) // the registry tries again by itself
}

// scheduleSnapshots watches the ring's snapshots until the node is closed, and takes part in saving them
// unless s is nil.
func (n *Node) scheduleSnapshots(s *snapshotSaver) {
	loops := []func(context.Context){n.backups.Run}
	if s != nil {
		s.node, s.entry.Name, s.series.Source = n, n.backups.Node, backup.SourceOf(n)
		n.backups.SetOwn(s.entry)
		schedule := &backup.Schedule{
			Jobs: n, Node: s.entry.Name, Interval: s.entry.Interval(), Save: s.save, Log: s.log,
			Standby: s.probe, Poll: s.probeUntilUsable,
		}
		n.schedule.Store(schedule)
		loops = append(loops, schedule.Run)
	}
	for _, run := range loops {
		n.serving.Go(func() {
			select {
			case <-n.Ready():
				run(n.ctx)
			case <-n.ctx.Done():
			}
		})
	}
}

// ReportSnapshotSchedule serves httpapi.Client.ReportSnapshotSchedule.
func (n *Node) ReportSnapshotSchedule(ctx context.Context, s backend.SnapshotSchedule) error {
	return n.backups.Report(ctx, s)
}

// ForgetSnapshotSchedule serves httpapi.Client.ForgetSnapshotSchedule.
func (n *Node) ForgetSnapshotSchedule(ctx context.Context, name, target string) error {
	return n.backups.Forget(ctx, name, target)
}
