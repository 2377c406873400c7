package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// snapshotSaver saves a node's scheduled snapshots, and tells the ring the results.
type snapshotSaver struct {
	node   *Node
	target *backupTarget
	series backup.Series // without its Store and its terms
	terms  backup.Terms
	entry  ringadmin.SnapshotSchedule
	log    hclog.Logger
	// chain saves increments, unless the interval increment is 0.
	chain     *backup.Chain
	increment time.Duration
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
	terms := backup.Terms{Target: c.snapshotDir, Keep: c.snapshotKeep, KeepDays: c.snapshotKeepDays, Recipients: c.snapshotRecipients}
	return &snapshotSaver{
		target: &backupTarget{location: c.snapshotDir, dataDir: c.node.DataDir, openBucket: c.OpenBucket},
		series: backup.Series{Name: "chord.snap", NameRing: true, KeepsExtras: backup.IsURL(c.snapshotDir)},
		terms:  terms,
		entry: ringadmin.SnapshotSchedule{
			Target: c.snapshotDir, IntervalSeconds: c.snapshotInterval.Seconds(),
			Keep: terms.Keep, KeepDays: terms.KeepDays, Recipients: terms.Recipients.String(),
		},
		log: log,

		increment: c.snapshotIncrement,
	}, nil
}

// probe reports whether this node could save. A mistake would otherwise stay hidden until it has to take over.
func (s *snapshotSaver) probe(ctx context.Context) {
	err := s.target.probe(ctx)
	s.usable = err == nil
	s.report(ctx, err, nil)
}

// probeUntilUsable makes the first probe, and repeats one that has failed, so that its warning ends with its cause.
func (s *snapshotSaver) probeUntilUsable(ctx context.Context) {
	if !s.usable {
		s.probe(ctx)
	}
}

// lostLast reports whether the target lacks this node's last snapshot, as after snapshot_dir has changed.
func (s *snapshotSaver) lostLast(ctx context.Context) (bool, error) {
	if !s.usable {
		return false, errors.New("snapshot_dir is unusable")
	}
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	var lost bool
	if err := s.target.use(ctx, func(store backup.Store) (err error) {
		lost, err = s.node.backups.LostLast(ctx, store)
		return err
	}); err != nil {
		return false, err
	}
	return lost, nil
}

func (s *snapshotSaver) save(ctx context.Context) error {
	var saved backup.Saved
	err := s.target.use(ctx, func(store backup.Store) (err error) {
		saved, err = s.saveTo(ctx, store)
		return err
	})
	switch {
	case backup.IsClosed(err), errors.Is(err, backup.ErrNotDue):
		return err
	case errors.Is(err, backup.ErrEmpty):
		s.usable = s.entry.Error == "" // A probe decides whether an earlier error still applies.
		return err
	case err != nil:
		s.report(ctx, err, nil)
		return err
	}
	s.usable = true
	s.log.Info("saved a scheduled snapshot", "file", saved.File, "keys", saved.Keys, "took", time.Since(saved.Time).Round(time.Millisecond))
	if saved.Warning != nil {
		s.log.Warn("the earlier snapshots need attention", "error", saved.Warning)
	}
	s.entry.Last, s.entry.Oldest = saved.SavedSnapshot, saved.Oldest
	s.report(ctx, saved.Warning, s.obsoleteEntries(ctx))
	return nil
}

// obsoleteEntries selects the nodes that the ring can forget, now that this one answers for the schedule. A member that is
// merely down keeps its say in how long the history is, and in who can decrypt it.
func (s *snapshotSaver) obsoleteEntries(ctx context.Context) func(ringadmin.SnapshotSchedule) bool {
	nodes, err := s.node.Members(ctx)
	if err != nil {
		return nil
	}
	ring, err := s.node.Ring(ctx)
	if err != nil {
		return nil
	}
	return func(other ringadmin.SnapshotSchedule) bool {
		isAlive := slices.ContainsFunc(nodes, func(m ringadmin.Member) bool { return m.Name == other.Name && m.State == "alive" })
		isMember := slices.ContainsFunc(ring.Members, func(m ringadmin.RingMember) bool { return m.Name == other.Name })
		hasSay := isMember && backup.AsksForMore(other, s.entry)
		return !other.Command && !isAlive && !hasSay
	}
}

// report publishes the result of a save or a probe; see backup.Registry.Update.
func (s *snapshotSaver) report(ctx context.Context, result error, drop func(ringadmin.SnapshotSchedule) bool) {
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
	loops := []func(context.Context){n.backups.Run, n.followMarks}
	if s != nil {
		s.node, s.entry.Name, s.series.Source = n, n.backups.Node, backup.SourceOf(n)
		s.series.Ledger = &backup.Ledger{Jobs: n.backups.Jobs, Job: backup.NodeLedger, Writer: s.entry.Name}
		s.chain, s.entry.IncrementSeconds = s.newChain(), s.increment.Seconds()
		n.backups.SetOwn(s.entry)
		schedule := &backup.Schedule{
			Jobs: n, Node: s.entry.Name, Interval: s.entry.Interval(), Save: s.save, Log: s.log,
			Standby: s.probe, Poll: s.probeUntilUsable, Lost: s.lostLast,
		}
		n.schedule.Store(schedule)
		n.backupTarget.Store(s.target)
		n.replacement.target.Store(s.target.clone())
		loops = append(loops, schedule.Run)
		if s.increment > 0 {
			loops = append(loops, s.chain.Run)
		}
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

// diagnoseSnapshots describes the ring's schedules, and a snapshot_dir that would be lost together with the data.
func (n *Node) diagnoseSnapshots() []problem.Problem {
	schedules := n.backups.Schedules()
	all := append(backup.Diagnose(schedules), backup.DiagnoseIncrements(n.backups.Increments())...)
	if len(all) > 0 && (n.replacement.refusal() != nil || n.Instance.Health().Standby != nil) { // Neither saves.
		all = backup.DiagnoseTargets(schedules)
	}
	all = append(all, backup.DiagnoseTerms(schedules)...)
	// Another node's bucket does not count, because this node may save every snapshot.
	elsewhere := func(s ringadmin.SnapshotSchedule) bool { return s.Command }
	target := n.backupTarget.Load()
	if target == nil || !target.besideData.Load() || slices.ContainsFunc(schedules, elsewhere) {
		return all
	}
	return append(all, problem.SnapshotsLocal.New("the snapshots in %s are on the same file system as the data. "+
		"Copy them off the machines regularly, or set snapshot_dir to a bucket", target.location))
}

// ReportSnapshotSchedule serves httpapi.Client.ReportSnapshotSchedule.
func (n *Node) ReportSnapshotSchedule(ctx context.Context, s ringadmin.SnapshotSchedule) error {
	return n.backups.Report(ctx, s)
}

// ForgetSnapshotSchedule serves httpapi.Client.ForgetSnapshotSchedule.
func (n *Node) ForgetSnapshotSchedule(ctx context.Context, name, target string) error {
	if name == backup.PromotionName {
		return n.forgetPromotion(ctx)
	}
	return n.backups.Forget(ctx, name, target)
}

// SnapshotScheduleState serves httpapi.Client.SnapshotScheduleState.
func (n *Node) SnapshotScheduleState(ctx context.Context, name string) (*backend.Entry, error) {
	if name != backup.CommandLedger && name != backup.RestoreJob {
		return nil, backend.Errorf(backend.Invalid, "", "name must be %s or %s", backup.CommandLedger, backup.RestoreJob)
	}
	return n.backups.Jobs.JobState(ctx, name)
}

// SwapSnapshotScheduleState serves httpapi.Client.SwapSnapshotScheduleState.
func (n *Node) SwapSnapshotScheduleState(ctx context.Context, name string, state []byte, index uint64) error {
	if name != backup.CommandLedger {
		return backend.Errorf(backend.Invalid, "", "name must be %s", backup.CommandLedger)
	}
	if err := backup.CheckLedger(state); err != nil {
		return backend.Errorf(backend.Invalid, "", "state is not a list of snapshot files: %w", err)
	}
	return n.backups.Jobs.SwapJobState(ctx, name, state, index)
}

// RestoreWithRecords also makes a snapshot due before the ring serves again. A ring that becomes a standby no longer counts
// as replaced.
func (n *Node) RestoreWithRecords(ctx context.Context, opts ringadmin.RestoreOptions,
	entries func(take func(*backend.Entry) error) error, records func(ctx context.Context) error,
) (keys int, missed []string, err error) {
	keys, missed, err = n.Instance.RestoreWithRecords(ctx, opts, entries, func(ctx context.Context) error {
		if err := backup.MarkRestore(ctx, n); err != nil { // no reason to leave the ring halted
			n.log.Warn("the restore could not make a scheduled snapshot due; save one yourself", "error", err)
		}
		if records == nil {
			return nil
		}
		return records(ctx)
	})
	if err == nil && opts.Hold != "" {
		_ = n.forgetPromotion(ctx) // Each update of the standby tries again, and so does its takeover.
	}
	return keys, missed, err
}
