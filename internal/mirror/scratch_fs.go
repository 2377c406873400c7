package mirror

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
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
}

func newScratchFS(dir string) *scratchFS { return &scratchFS{FS: vfs.NewMem(), dir: dir} }

// CheckDir returns an error unless scratch files can be created in dir.
func CheckDir(dir string) error {
	f, err := createUnlinked(dir)
	if err != nil {
		return err
	}
	return f.Close()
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
	return table{f}, nil
}

func (fs *scratchFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if f, ok := fs.tables.Load(name); ok {
		return table{f.(vfs.File)}, nil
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
type table struct{ vfs.File }

func (table) Close() error               { return nil }
func (table) Sync() error                { return nil }
func (table) SyncData() error            { return nil }
func (table) SyncTo(int64) (bool, error) { return true, nil }
