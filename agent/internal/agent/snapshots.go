package agent

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

const (
	// maxSnapshotKeep and maxSnapshotKeepDays bound snapshot_keep and snapshot_keep_days. Each daily file may take an entry
	// in the ring's ledger.
	maxSnapshotKeep     = 100000
	maxSnapshotKeepDays = 1000
	// BucketKeepDays is the default of snapshot_keep_days in a bucket. Today counts, so that reaches back 30 whole days.
	BucketKeepDays = 31
)

// deriveKeepDays applies the default of snapshot_keep_days. A directory gets none, because its disk may be small.
func (c *Config) deriveKeepDays() {
	if backup.IsURL(c.snapshotDir) && !c.given("snapshot_keep_days") {
		c.snapshotKeepDays = BucketKeepDays
	}
}

// snapshotTarget accepts a path or an s3:// URL.
func snapshotTarget() kind {
	k := path(func(c *Config) *string { return &c.snapshotDir })
	setPath := k.set
	k.allowed = "a path, or s3://BUCKET/PATH"
	k.set = func(c *Config, v string) error {
		if url := strings.TrimSpace(v); backup.IsURL(url) {
			if _, _, err := backup.ParseURL(url); err != nil {
				return err
			}
			v = url
		}
		return setPath(c, v)
	}
	return k
}

func snapshotRecipients() kind {
	return kind{List: true, allowed: "age public keys, separated by commas", set: func(c *Config, v string) error {
		c.snapshotRecipients = nil
		return c.snapshotRecipients.Add(v)
	}}
}

// checkSnapshots rejects inconsistent settings for scheduled snapshots.
func (c *Config) checkSnapshots() error {
	for _, key := range []string{"snapshot_interval", "snapshot_increment", "snapshot_keep", "snapshot_keep_days", "snapshot_recipients"} {
		if c.snapshotDir == "" && c.given(key) {
			return fmt.Errorf("%s: no snapshots are scheduled; set snapshot_dir, or remove it", c.label(key))
		}
	}
	if c.snapshotDir != "" && !backup.IsURL(c.snapshotDir) && c.node.DataDir != "" && isWithin(c.snapshotDir, c.node.DataDir) {
		return fmt.Errorf("%s: %s is in the data directory, and would be lost with it; choose another directory, ideally on another disk", c.label("snapshot_dir"), c.snapshotDir)
	}
	return c.checkIncrements()
}

// isWithin reports whether path is dir or lies below it. It does not follow symbolic links.
func isWithin(path, dir string) bool {
	path, pathErr := filepath.Abs(path)
	dir, dirErr := filepath.Abs(dir)
	rel, err := filepath.Rel(dir, path)
	return pathErr == nil && dirErr == nil && err == nil && filepath.IsLocal(rel)
}
