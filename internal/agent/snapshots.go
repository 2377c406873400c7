package agent

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

// maxSnapshotKeep bounds snapshot_keep.
const maxSnapshotKeep = 100000

// checkSnapshots rejects inconsistent settings for scheduled snapshots.
func (c *Config) checkSnapshots() error {
	for _, key := range []string{"snapshot_interval", "snapshot_keep"} {
		if c.snapshotDir == "" && c.given(key) {
			return fmt.Errorf("%s: no snapshots are scheduled; set snapshot_dir, or remove it", c.label(key))
		}
	}
	if c.snapshotDir != "" && c.node.DataDir != "" && isWithin(c.snapshotDir, c.node.DataDir) {
		return fmt.Errorf("%s: %s is in the data directory, and would be lost with it; choose another directory, ideally on another disk", c.label("snapshot_dir"), c.snapshotDir)
	}
	return nil
}

// isWithin reports whether path is dir or lies below it. It does not follow symbolic links.
func isWithin(path, dir string) bool {
	path, pathErr := filepath.Abs(path)
	dir, dirErr := filepath.Abs(dir)
	rel, err := filepath.Rel(dir, path)
	return pathErr == nil && dirErr == nil && err == nil && filepath.IsLocal(rel)
}

// prepareSnapshotDir creates snapshot_dir and checks that it is writable. Otherwise a mistake could stay
// hidden until the day on which this node has to take over. A full disk does not keep the node from starting.
func (c *Config) prepareSnapshotDir() error {
	if c.snapshotDir == "" {
		return nil
	}
	if err := os.MkdirAll(c.snapshotDir, 0o700); err != nil {
		return fmt.Errorf("%s: %w", c.label("snapshot_dir"), err)
	}
	probe, err := os.CreateTemp(c.snapshotDir, ".probe")
	if err == nil {
		probe.Close() // empty
		return os.Remove(probe.Name())
	}
	if os.IsPermission(err) {
		return fmt.Errorf("%s: %s is not writable for user %d; change its owner, or choose another directory", c.label("snapshot_dir"), c.snapshotDir, os.Getuid())
	}
	return nil
}

// scheduleSnapshots follows the ring's snapshot schedule until the node is closed, if snapshot_dir is set.
func (n *Node) scheduleSnapshots(c *Config) {
	if c.snapshotDir == "" {
		return
	}
	log := n.log.Named("snapshot")
	dir := &backup.Directory{Ring: n, Path: c.snapshotDir, Keep: c.snapshotKeep, Log: log}
	schedule := &backup.Schedule{Jobs: n, Node: c.node.Name, Interval: c.snapshotInterval, Save: dir.Save, Log: log}
	n.schedule.Store(schedule)
	n.serving.Go(func() {
		select {
		case <-n.Ready():
			schedule.Run(n.ctx)
		case <-n.ctx.Done():
		}
	})
}
