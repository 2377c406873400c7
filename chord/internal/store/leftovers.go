package store

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A crash on a full disk leaves the tables of an unfinished flush or compaction, and logs that were
// kept for reuse. Pebble removes them only after it has flushed its logs, which needs their space,
// and each start that fails there leaves more. So on a full disk the store removes them first.

const (
	tableSuffix    = ".sst"
	manifestPrefix = "MANIFEST-"
)

// removeLeftovers frees the space that Pebble holds and does not need. The database is not open yet.
func (s *Store) removeLeftovers(cache *pebble.Cache) error {
	if !s.Space().Full() {
		return nil
	}
	tables, firstLog, err := s.neededFiles(cache)
	if err != nil {
		return err
	}
	dir := s.dir.join(databaseName)
	names, err := s.disk.List(dir)
	if err != nil {
		return err
	}
	// After a crash of the process, the manifest on the disk may be older than the one just read.
	for _, name := range names {
		if strings.HasPrefix(name, manifestPrefix) {
			if err := syncFile(s.dir.fs, s.dir.fs.PathJoin(dir, name)); err != nil {
				return fmt.Errorf("sync %s: %w", name, err)
			}
		}
	}
	if err := syncDir(s.dir.fs, dir); err != nil {
		return err
	}
	for _, name := range names {
		path := s.dir.fs.PathJoin(dir, name)
		table, isTable := fileNumber(name, tableSuffix)
		log, isLog := fileNumber(name, logSuffix)
		switch {
		case isTable && !tables[table], isLog && log < firstLog:
			if err := s.dir.fs.Remove(path); err != nil {
				return err
			}
		case isLog && s.opts.FS == vfs.Default:
			trimPreallocated(path)
		}
	}
	s.volume.measure()
	return nil
}

// neededFiles opens the database without changing it. It returns the numbers of the tables in use
// and of the first log that is replayed, or 0 if none is.
func (s *Store) neededFiles(cache *pebble.Cache) (tables map[uint64]bool, firstLog uint64, err error) {
	logs := &logRecorder{FS: s.disk, first: math.MaxUint64}
	opts := s.pebbleOptions(cache, true)
	opts.FS, opts.ReadOnly = logs, true
	db, err := pebble.Open(s.dir.join(databaseName), opts)
	if err != nil {
		return nil, 0, err
	}
	levels, err := db.SSTables()
	if err = errors.Join(err, db.Close(), s.disk.err()); err != nil {
		return nil, 0, err
	}
	tables = map[uint64]bool{}
	for _, level := range levels {
		for _, t := range level {
			tables[uint64(t.BackingSSTNum)] = true
		}
	}
	if logs.first != math.MaxUint64 {
		firstLog = logs.first
	}
	return tables, firstLog, nil
}

// logRecorder notes the oldest log that Pebble reads. Only pebble.Open reads logs, one at a time.
type logRecorder struct {
	vfs.FS
	first uint64
}

func (r *logRecorder) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if n, ok := fileNumber(r.PathBase(name), logSuffix); ok {
		r.first = min(r.first, n)
	}
	return r.FS.Open(name, opts...)
}

// fileNumber parses a name such as 000012.log.
func fileNumber(name, suffix string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, ok && err == nil
}

func syncFile(fsys vfs.FS, path string) error {
	f, err := fsys.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// trimPreallocated tries to free the space that is preallocated past the end of a file.
func trimPreallocated(path string) {
	if info, err := os.Stat(path); err == nil {
		_ = os.Truncate(path, info.Size())
	}
}
