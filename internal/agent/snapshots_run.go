package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

// probeTimeout bounds a probe of snapshot_dir, and so the delay of a start during an outage of the bucket.
const probeTimeout = 10 * time.Second

// snapshotSaver saves a node's scheduled snapshots, and tells the ring the results.
type snapshotSaver struct {
	node   *Node
	series backup.Series
	entry  backend.SnapshotSchedule
	log    hclog.Logger
}

// newSnapshotSaver returns nil without snapshot_dir. It probes the target, because a mistake could otherwise stay
// hidden until this node has to take over. An outage or a full disk does not keep the node from starting. Nor
// does a bucket that refuses a node of an existing ring: an expired credential must not cause an outage.
func (c *Config) newSnapshotSaver(log hclog.Logger) (*snapshotSaver, error) {
	if c.snapshotDir == "" {
		return nil, nil
	}
	store, err := c.openSnapshotStore()
	s := &snapshotSaver{
		series: backup.Series{Store: store, Name: "chord.snap", NameRing: true, Recipients: c.snapshotRecipients, Keep: c.snapshotKeep},
		entry:  backend.SnapshotSchedule{Target: c.snapshotDir, IntervalSeconds: c.snapshotInterval.Seconds()},
		log:    log,
	}
	tolerated := false
	if err == nil {
		err = s.probe(context.Background())
		tolerated = err != nil && backup.IsURL(c.snapshotDir) && (c.hasData() || c.node.Expect == 0 || c.statefulSet != "")
	}
	if tolerated || errors.Is(err, backup.ErrUnavailable) {
		log.Warn("snapshot_dir is unusable at the moment; starting anyway", "error", err)
		s.entry.Error = err.Error()
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", c.label("snapshot_dir"), RedactError(err))
	}
	return s, nil
}

// hasData reports whether a member has run in the data directory before.
func (c *Config) hasData() bool {
	return c.node.DataDir != "" && exists(filepath.Join(c.node.DataDir, "FORMAT"))
}

func (c *Config) openSnapshotStore() (backup.Store, error) {
	switch {
	case !backup.IsURL(c.snapshotDir):
		err := os.MkdirAll(c.snapshotDir, 0o700)
		return backup.NewDirectory(c.snapshotDir), err
	case c.OpenBucket == nil:
		return nil, fmt.Errorf("an embedded node has no S3 client for %s; give a directory, run the node as a plugin, or use chord-plugin snapshot save -every", c.snapshotDir)
	}
	return c.OpenBucket(c.snapshotDir)
}

func (s *snapshotSaver) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return s.series.Store.Probe(ctx)
}

func (s *snapshotSaver) save(ctx context.Context) error {
	saved, err := s.series.Save(ctx)
	if err != nil {
		s.report(ctx, err, nil)
		return err
	}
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
			Standby: func(ctx context.Context) { s.report(ctx, s.probe(ctx), nil) },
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
