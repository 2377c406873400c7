package store

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Discard empties a data directory that no process has open, so that the next Open creates a new member. It
// is atomic: if it is interrupted while removing data, the directory already counts as new. Discard ignores
// a directory that does not exist, and returns an error for one that is not a data directory.
func Discard(dir string) error {
	return DiscardOn(vfs.Default, dir)
}

// DiscardOn is Discard for a directory that was opened with Options.FS.
func DiscardOn(fsys vfs.FS, dir string) error {
	return discard(fsys, dir, false)
}

// RetiredName is the name of the marker file that Retire leaves in a data directory.
const RetiredName = "NO_BOOTSTRAP"

// Retire is like Discard, for the directory of a member that has left its ring or was removed from it. It
// leaves a marker file behind; see Store.RetiredMarker.
func Retire(dir string) error {
	return RetireOn(vfs.Default, dir)
}

// RetireOn is Retire for a directory that was opened with Options.FS.
func RetireOn(fsys vfs.FS, dir string) error {
	return discard(fsys, dir, true)
}

// RetiredMarker returns the path of the file that Retire has left in the data directory, or "" if there is
// none. Only an operator deletes that file.
func (s *Store) RetiredMarker() string {
	path := s.dir.join(RetiredName)
	if _, err := s.dir.fs.Stat(path); err != nil {
		return ""
	}
	return path
}

func discard(fsys vfs.FS, path string, retire bool) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("store: discard: %w", err)
		}
	}()
	if _, err := fsys.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	d := newDirectory(fsys, path)
	if ours, err := d.inspect(); err != nil || !ours {
		return err
	}
	lock, err := fsys.Lock(d.join(lockName))
	if err != nil {
		return d.explainLock(err)
	}
	d.lock = lock
	ours, err := d.inspect()
	if err == nil && ours {
		err = d.reset(retire)
	}
	return errors.Join(err, d.close())
}

// reset marks the directory as new and removes its database.
func (d *directory) reset(retire bool) error {
	// The reserve goes first, since the new FORMAT file may need its space.
	if err := d.fs.RemoveAll(d.reserve.dir); err != nil {
		return d.explain("remove its reserve", err)
	}
	if retire {
		if err := d.markRetired(); err != nil {
			return d.explain("create the file "+RetiredName, err)
		}
	}
	f := d.format
	f.State = stateNew
	if err := d.writeFormat(f); err != nil {
		return err
	}
	return d.removeDatabase()
}

// markRetired durably creates the marker. It is a file of its own rather than a state in FORMAT, so that
// older versions still open the directory. An existing marker keeps its content, which belongs to the agent.
func (d *directory) markRetired() error {
	switch _, err := d.fs.Stat(d.join(RetiredName)); {
	case err == nil:
		return syncDir(d.fs, d.path)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	f, err := d.fs.Create(d.join(RetiredName), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), syncDir(d.fs, d.path))
}

// removeDatabase removes the database, or the part of it that an interrupted first start or Discard left
// behind.
func (d *directory) removeDatabase() error {
	if err := errors.Join(d.fs.RemoveAll(d.join(databaseName)), d.fs.RemoveAll(d.join(receiptName))); err != nil {
		return d.explain("remove its database", err)
	}
	if err := syncDir(d.fs, d.path); err != nil {
		return d.explain("sync it", err)
	}
	return nil
}
