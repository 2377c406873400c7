// Package backup saves snapshots periodically: it names and prunes the files of a series, and lets the nodes
// of a ring share one schedule.
package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// StampLayout is the layout of timestamps in file names. Its lexical order is chronological.
const StampLayout = "20060102T150405Z"

// RetryDivisor sets the delay before a failed snapshot is retried: the interval divided by this number.
const RetryDivisor = 10

// Series is a set of file names that differ only in their timestamp.
type Series struct{ dir, head, tail string }

// SeriesOf returns the series whose names are path with a timestamp before the extension.
func SeriesOf(path string) Series {
	dir, name := filepath.Split(path)
	tail := filepath.Ext(name)
	return Series{dir, strings.TrimSuffix(name, tail) + "-", tail}
}

// At returns the path of the file for time t.
func (s Series) At(t time.Time) string {
	return s.dir + s.head + t.UTC().Format(StampLayout) + s.tail
}

func (s Series) contains(name string) bool {
	stamp, ok := strings.CutPrefix(name, s.head)
	stamp, ours := strings.CutSuffix(stamp, s.tail)
	_, err := time.Parse(StampLayout, stamp)
	return ok && ours && err == nil
}

// Prune deletes all but keep files of the series. It keeps latest, the path of the file that was just saved,
// even if a wrong clock has given other files later names, and otherwise the newest.
func (s Series) Prune(latest string, keep int) error {
	return s.remove(keep-1, func(name string) bool { return s.contains(name) && s.dir+name != latest })
}

// removeUnfinished deletes the temporary files of saves that were interrupted by a crash.
func (s Series) removeUnfinished() error {
	return s.remove(0, func(name string) bool { return strings.HasPrefix(name, "."+s.head) && strings.HasSuffix(name, ".tmp") })
}

// remove deletes the files that match, except for the last keep in lexical order.
func (s Series) remove(keep int, match func(name string) bool) error {
	all, err := os.ReadDir(filepath.Clean(s.dir + "."))
	if err != nil {
		return err
	}
	var names []string
	for _, f := range all {
		if match(f.Name()) {
			names = append(names, s.dir+f.Name())
		}
	}
	for _, name := range names[:max(0, len(names)-keep)] {
		err = errors.Join(err, os.Remove(name))
	}
	return err
}
