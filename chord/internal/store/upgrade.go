package store

import (
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A directory of any release opens in one step, because no format has changed the encoding of a cell. Open adds what the
// directory lacks:
//
//   - upgradeDirectory restricts access to the database, and raises the format.
//   - upgradeIndexes builds the indexes.
//   - The receipt, the change log and the heads are created as they are after damage. The heads are built in the
//     background.
//
// Each step can be interrupted and repeated.

// upgradeDirectory prepares an intact directory for the first write. The format rises first, so that no release that
// would write cells without their log entries and heads opens the directory again.
func (s *Store) upgradeDirectory() error {
	s.makePrivate()
	f := s.dir.format
	if f.Format >= ring.BaseLevel {
		return nil
	}
	s.log.Info("upgrading the data directory", "dir", s.dir.path, "from_format", f.Format, "to_format", ring.BaseLevel)
	f.Format = ring.BaseLevel
	return s.dir.writeFormat(f)
}

// makePrivate applies databaseMode to a database directory that others can read.
func (s *Store) makePrivate() {
	if s.opts.FS != vfs.Default {
		return // test file systems have no modes
	}
	path := s.dir.join(databaseName)
	info, err := os.Stat(path)
	if err == nil && info.Mode().Perm()&^databaseMode != 0 {
		err = os.Chmod(path, databaseMode)
	}
	if err != nil {
		s.log.Warn("could not restrict access to the database directory, so other local users may be able to read it; make the user that runs this process its owner, with mode 0700", "error", err)
	}
}

// upgradeIndexes rebuilds the indexes unless they are known to be complete, which means maintained under this
// indexVersion through the previous boot. Builds without indexes, or with other ones, still count their
// boots, which reveals the gap. An interrupted rebuild is resumed.
func (s *Store) upgradeIndexes(ready bool) error {
	if !ready {
		return nil
	}
	b, closer, err := s.db.Get(indexKey)
	var done []byte
	if err == nil {
		var complete bool
		complete, done = decodeIndex(b, s.identity.Boot)
		if err = closer.Close(); err == nil && complete {
			return nil
		}
	}
	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		return fmt.Errorf("read the indexes: %w", err)
	}
	if err := s.rebuild(done); err != nil {
		return fmt.Errorf("rebuild the indexes: %w", err)
	}
	return nil
}
