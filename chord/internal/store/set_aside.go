package store

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// asideNames are the subdirectories that hold damaged stores. Only an operator deletes them, so their number
// also limits how often a member starts over on a failing disk.
var asideNames = []string{"damaged-1", "damaged-2"}

// SetAside is like RetireOn, but moves the store to a subdirectory, in the layout of a data directory. If it is
// interrupted, the store is complete in one of the two places, and SetAside can be called again.
func SetAside(fsys vfs.FS, dir string) (err error) {
	d := newDirectory(fsys, dir)
	if d.lock, err = fsys.Lock(d.join(lockName)); err != nil {
		return d.explainLock(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if ours, err := d.inspect(); err != nil && !errors.Is(err, ErrDamaged) {
		return err
	} else if !ours {
		d.format = format{Product: product, Format: oldestFormat, Shards: DefaultShards}
	}
	if err := d.moveDatabase(); err != nil {
		return d.explain("set its damaged store aside", err)
	}
	return d.reset(true)
}

// StoresSetAside returns the paths of the stores that SetAside has left in the data directory.
func (s *Store) StoresSetAside() (paths []string) {
	for _, name := range asideNames {
		// Unless there was one at the start, status must not wait for the disk.
		if path := s.dir.join(name); s.dir.hadAside && !s.dir.lacksDatabase(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

func (d *directory) lacksDatabase(path string) bool {
	_, err := d.fs.Stat(d.fs.PathJoin(path, databaseName))
	return errors.Is(err, fs.ErrNotExist)
}

// moveDatabase moves the database, if there is one, to the first free subdirectory.
func (d *directory) moveDatabase() error {
	if d.lacksDatabase(d.path) {
		return d.syncStoresSetAside()
	}
	for _, name := range asideNames {
		if to := d.join(name); d.lacksDatabase(to) {
			return d.moveDatabaseTo(to)
		}
	}
	return fmt.Errorf("%s already hold damaged stores, so the disk is probably failing; replace it, or delete them and start again", strings.Join(asideNames, " and "))
}

// syncStoresSetAside makes the move of an earlier attempt durable, which may have ended just after its rename.
func (d *directory) syncStoresSetAside() (err error) {
	for _, name := range asideNames {
		if path := d.join(name); !d.lacksDatabase(path) {
			err = errors.Join(err, syncDir(d.fs, path))
		}
	}
	return err
}

func (d *directory) moveDatabaseTo(to string) error {
	if err := d.fs.RemoveAll(d.reserve.dir); err != nil { // the following may need its space
		return err
	}
	if err := d.fs.MkdirAll(to, databaseMode); err != nil {
		return err
	}
	for _, name := range []string{formatName, receiptName} {
		if err := vfs.Copy(d.fs, d.join(name), d.fs.PathJoin(to, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := errors.Join(syncDir(d.fs, to), syncDir(d.fs, d.path)); err != nil {
		return err
	}
	if err := d.fs.Rename(d.join(databaseName), d.fs.PathJoin(to, databaseName)); err != nil {
		return err
	}
	return errors.Join(syncDir(d.fs, to), syncDir(d.fs, d.path))
}
