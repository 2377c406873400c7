package mirror

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// A scratchFS keeps Pebble's tables in unlinked files, and everything else in memory. Hosts never close their
// storage, so files with names would outlive them. And a full disk cannot hit the manifest, which Pebble would
// treat as fatal.
type scratchFS struct {
	// FS has an empty file for each table.
	vfs.FS
	dir string
	// tables maps the name of a table to its vfs.File.
	tables sync.Map
	// usage measures the disk. unchecked counts the bytes that have been written since.
	usage     func(dir string) (vfs.DiskUsage, error)
	unchecked atomic.Int64
}

// checkBytes is how much is written between two measurements of the disk.
const checkBytes = 1 << 20

func newScratchFS(dir string) *scratchFS {
	return &scratchFS{FS: vfs.NewMem(), dir: dir, usage: vfs.Default.GetDiskUsage}
}

// checkRoom returns an error if the disk is too full for scratch files. They leave twice the space that a member
// needs, because its data directory is usually on the same disk, and the host can do without them.
func (fs *scratchFS) checkRoom() error {
	fs.unchecked.Store(0)
	u, err := fs.usage(fs.dir)
	if err != nil {
		return nil // A member has no limit on such a file system either.
	}
	keep := diskspace.Headroom(u.UsedBytes + u.AvailBytes)
	if u.AvailBytes < keep {
		return fmt.Errorf("the disk has %d MiB free, and scratch files must leave %d MiB", u.AvailBytes>>20, keep>>20)
	}
	return nil
}

// CheckDir returns an error unless scratch files can be created in dir, at least once its disk has room.
func CheckDir(dir string) error {
	f, err := createUnlinked(dir)
	if err != nil {
		return unlessFull(err)
	}
	return f.Close()
}

// unlessFull returns err unless it reports a full disk. That is no mistake in the settings, and must not stop a
// server whose mirror may never need the disk.
func unlessFull(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return nil
	}
	return err
}

// createUnlinked creates a file that no other user can have opened.
func createUnlinked(dir string) (vfs.File, error) {
	private := filepath.Join(dir, "mirror-"+rand.Text())
	if err := os.Mkdir(private, 0o700); err != nil {
		return nil, err
	}
	defer os.RemoveAll(private)
	return vfs.Default.OpenReadWrite(filepath.Join(private, "table"), vfs.WriteCategoryUnspecified)
}

func (fs *scratchFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	_ = f.Close() // It is empty, and in memory.
	if f, err = createUnlinked(fs.dir); err != nil {
		return nil, errors.Join(err, fs.FS.Remove(name))
	}
	fs.tables.Store(name, f)
	return table{f, fs}, nil
}

func (fs *scratchFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if f, ok := fs.tables.Load(name); ok {
		return table{f.(vfs.File), fs}, nil
	}
	return fs.FS.Open(name, opts...)
}

func (fs *scratchFS) Stat(name string) (vfs.FileInfo, error) {
	if f, ok := fs.tables.Load(name); ok {
		return f.(vfs.File).Stat()
	}
	return fs.FS.Stat(name)
}

func (fs *scratchFS) Remove(name string) error {
	if f, ok := fs.tables.LoadAndDelete(name); ok {
		_ = f.(vfs.File).Close() // Its contents no longer matter.
	}
	return fs.FS.Remove(name)
}

// close frees the space of all tables.
func (fs *scratchFS) close() {
	for name := range fs.tables.Range {
		_ = fs.Remove(name.(string)) // The name is only in memory.
	}
}

// A table is a handle on an unlinked file, which must stay open until it is removed.
type table struct {
	vfs.File
	fs *scratchFS
}

func (t table) Write(p []byte) (int, error) {
	unchecked := t.fs.unchecked.Add(int64(len(p)))
	if unchecked >= checkBytes {
		if err := t.fs.checkRoom(); err != nil {
			return 0, err
		}
	}
	return t.File.Write(p)
}

func (table) Close() error               { return nil }
func (table) Sync() error                { return nil }
func (table) SyncData() error            { return nil }
func (table) SyncTo(int64) (bool, error) { return true, nil }
