package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// frozenPause is how long a frozen disk delays the creation of a file. It keeps Pebble's compaction retries
// from spinning until the store is closed.
const frozenPause = 5 * time.Millisecond

// markerPrefix is the name prefix of the files with which Pebble marks the current manifest.
const markerPrefix = "marker."

// errFrozen is returned by reads of data that a frozen disk discarded.
var errFrozen = errors.New("data was not written because the disk has failed")

// disk is the file system that Pebble sees. It records read errors and returns them. It records write
// errors and hides them. After the first error the disk is frozen: it discards every modification and
// reports success. See the package comment.
//
// A bad block of a table is not such an error; see disk_tables.go. A full disk is one only once the reserve is
// used up, and never for a compaction; see disk_compaction.go.
type disk struct {
	vfs.FS
	cause  atomic.Pointer[error]
	failed chan struct{} // closed after cause is set
	closed chan struct{} // closed to interrupt pauses

	reads     readTracker
	volume    *volume
	abandoned atomic.Pointer[time.Time] // when a compaction last ran out of space
	step      atomic.Pointer[step]      // the running step, or nil
	compacted atomic.Pointer[time.Time] // when a compaction last wrote, roughly
	starved   atomic.Int32              // writes waiting for compactions to release space

	badBlocks atomic.Pointer[map[blockEnd]bool] // see isBad
	cutting   atomic.Pointer[map[string]bool]   // the tables that a repair is cutting, by path
	patient   atomic.Int32                      // see bePatient
}

var _ vfs.FS = (*disk)(nil)

func newDisk(v *volume) *disk {
	return &disk{FS: v.fs, volume: v, failed: make(chan struct{}), closed: make(chan struct{})}
}

// err returns why the disk is frozen, or nil.
func (d *disk) err() error {
	if p := d.cause.Load(); p != nil {
		return *p
	}
	return nil
}

func (d *disk) frozen() bool { return d.cause.Load() != nil }

// fail freezes the disk. Only the first cause is kept. The disk is frozen by the time fail returns, so a
// failure is recorded before Pebble sees the operation complete.
func (d *disk) fail(cause error) {
	err := fmt.Errorf("%w: %w", ErrFailed, cause)
	if d.cause.CompareAndSwap(nil, &err) {
		close(d.failed)
	}
}

// mutate runs an operation that modifies the disk.
func (d *disk) mutate(op, name string, run func() error) error {
	if d.frozen() {
		return nil
	}
	if err := run(); err != nil {
		d.fail(fmt.Errorf("%s %s: %w", op, name, err))
	}
	return nil
}

// open runs an operation that modifies the disk and opens a file.
func (d *disk) open(op, name string, run func() (vfs.File, error)) (vfs.File, error) {
	if !d.frozen() {
		var f vfs.File
		err := d.volume.reserve.retry(func() (err error) { f, err = run(); return err })
		if err == nil {
			return &diskFile{File: f, d: d, name: name}, nil
		}
		d.fail(fmt.Errorf("%s %s: %w", op, name, err))
	}
	select {
	case <-time.After(frozenPause):
	case <-d.closed:
	}
	return discardFile{name: d.PathBase(name)}, nil
}

// checkRead records the error of a read-only operation. A missing file is not a failure.
func (d *disk) checkRead(op, name string, err error) error {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.fail(fmt.Errorf("%s %s: %w", op, name, err))
	}
	return err
}

// Create syncs the directory before it creates a marker. Pebble syncs only afterwards, and relies on the
// file system not to persist a manifest's marker without the manifest.
func (d *disk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasPrefix(d.PathBase(name), markerPrefix) {
		_ = d.mutate("create", name, func() error { return syncDir(d.FS, d.PathDir(name)) })
	}
	compaction := c == compactionCategory && d.volume.known()
	if compaction {
		d.backOff()
	}
	f, err := d.open("create", name, func() (vfs.File, error) { return d.FS.Create(name, c) })
	if file, ok := f.(*diskFile); ok && compaction {
		return &compactionFile{diskFile: file}, nil
	}
	return f, err
}

func (d *disk) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.open("open", name, func() (vfs.File, error) { return d.FS.OpenReadWrite(name, c, opts...) })
}

func (d *disk) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return d.open("reuse", from, func() (vfs.File, error) { return d.FS.ReuseForWrite(from, to, c) })
}

func (d *disk) OpenDir(name string) (vfs.File, error) {
	return d.open("open directory", name, func() (vfs.File, error) { return d.FS.OpenDir(name) })
}

// Link returns its error, so that Pebble copies the file on a file system without hard links.
func (d *disk) Link(from, to string) error {
	if d.frozen() {
		return nil
	}
	return d.FS.Link(from, to)
}

func (d *disk) Rename(from, to string) error {
	return d.mutate("rename", from, func() error {
		return d.volume.reserve.retry(func() error { return d.FS.Rename(from, to) })
	})
}

func (d *disk) RemoveAll(name string) error {
	return d.mutate("remove", name, func() error { return d.FS.RemoveAll(name) })
}

func (d *disk) MkdirAll(name string, perm os.FileMode) error {
	return d.mutate("make directory", name, func() error { return d.FS.MkdirAll(name, perm) })
}

func (d *disk) Remove(name string) error {
	var absent error
	err := d.mutate("remove", name, func() error {
		err := d.FS.Remove(name)
		if errors.Is(err, fs.ErrNotExist) {
			absent, err = err, nil
		}
		return err
	})
	return errors.Join(absent, err)
}

func (d *disk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, tableSuffix) {
		return d.openTable(name, opts)
	}
	f, err := d.FS.Open(name, opts...)
	if err := d.checkRead("open", name, err); err != nil {
		return nil, err
	}
	return &diskFile{File: f, d: d, name: name}, nil
}

func (d *disk) List(name string) ([]string, error) {
	names, err := d.FS.List(name)
	return names, d.checkRead("list", name, err)
}

func (d *disk) Stat(name string) (vfs.FileInfo, error) {
	info, err := d.FS.Stat(name)
	return info, d.checkRead("stat", name, err)
}

func (d *disk) Unwrap() vfs.FS { return d.FS }

// diskFile is an open file on a disk. Preallocate and Prefetch are hints, so their errors do not fail the
// store.
type diskFile struct {
	vfs.File
	d    *disk
	name string
}

func (f *diskFile) Write(p []byte) (int, error) {
	rest := p
	return len(p), f.d.mutate("write", f.name, func() error {
		return f.d.evictCompactions(func() error { return f.writeAll(&rest) })
	})
}

// writeAll writes *p, and resumes with space from the reserve if the disk fills up. It leaves the unwritten
// bytes in *p.
func (f *diskFile) writeAll(p *[]byte) error {
	return f.d.volume.reserve.retry(func() error {
		n, err := f.File.Write(*p)
		*p = (*p)[max(n, 0):]
		return err
	})
}

func (f *diskFile) WriteAt(p []byte, off int64) (int, error) {
	return len(p), f.d.mutate("write", f.name, func() error {
		return f.d.evictCompactions(func() error {
			return f.d.volume.reserve.retry(func() error { _, err := f.File.WriteAt(p, off); return err })
		})
	})
}

// Preallocate does nothing on a full disk, where the space is needed for other files.
func (f *diskFile) Preallocate(off, n int64) error {
	if v := f.d.volume; f.d.frozen() || v.known() && v.measure().Full() {
		return nil
	}
	return f.File.Preallocate(off, n)
}

func (f *diskFile) Sync() error { return f.d.mutate("sync", f.name, f.File.Sync) }

func (f *diskFile) SyncData() error { return f.d.mutate("sync", f.name, f.File.SyncData) }

// SyncTo only starts a sync, but its error may be the only report of a lost page.
func (f *diskFile) SyncTo(n int64) (full bool, err error) {
	err = f.d.mutate("sync", f.name, func() error { full, err = f.File.SyncTo(n); return err })
	return full, err
}

// Close closes the file even if the disk is frozen.
func (f *diskFile) Close() error {
	if err := f.File.Close(); err != nil {
		f.d.fail(fmt.Errorf("close %s: %w", f.name, err))
	}
	return nil
}

func (f *diskFile) Read(p []byte) (n int, err error) {
	err = f.read(func() error {
		n, err = f.File.Read(p)
		if n > 0 {
			return nil // the next read reports the error
		}
		return err
	})
	return n, err
}

func (f *diskFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.read(func() error {
		n, err = f.File.ReadAt(p, off)
		return err
	})
	return n, err
}

// read runs a read of a file that is not a table, such as a log. Those are read only at a start and in a repair.
func (f *diskFile) read(run func() error) error {
	defer f.d.bePatient()()
	err := f.d.readWithPatience(f.name, run)
	switch {
	case err == nil, err == io.EOF:
	case errors.Is(err, syscall.EIO) && !errors.Is(err, errDiskUnreadable):
		f.d.fail(fmt.Errorf("%w: read %s: %w", ErrDamaged, f.name, err)) // a restart would meet the same sector
	default:
		f.d.fail(fmt.Errorf("read %s: %w", f.name, err))
	}
	return err
}

// Stat hides its error as a write does, because Pebble calls it when it starts a new WAL.
func (f *diskFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil {
		f.d.fail(fmt.Errorf("stat %s: %w", f.name, err))
		return discardInfo{name: f.d.PathBase(f.name)}, nil
	}
	return info, nil
}

// discardFile stands in for a file that a frozen disk did not create.
type discardFile struct{ name string }

var _ vfs.File = discardFile{}

func (discardFile) Close() error                           { return nil }
func (discardFile) Read([]byte) (int, error)               { return 0, errFrozen }
func (discardFile) ReadAt([]byte, int64) (int, error)      { return 0, errFrozen }
func (discardFile) Write(p []byte) (int, error)            { return len(p), nil }
func (discardFile) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
func (discardFile) Preallocate(_, _ int64) error           { return nil }
func (f discardFile) Stat() (vfs.FileInfo, error)          { return discardInfo(f), nil }
func (discardFile) Sync() error                            { return nil }
func (discardFile) SyncTo(int64) (bool, error)             { return true, nil }
func (discardFile) SyncData() error                        { return nil }
func (discardFile) Prefetch(_, _ int64) error              { return nil }
func (discardFile) Fd() uintptr                            { return vfs.InvalidFd }

// discardInfo describes a discardFile, which is always empty.
type discardInfo struct{ name string }

func (i discardInfo) Name() string         { return i.name }
func (discardInfo) Size() int64            { return 0 }
func (discardInfo) Mode() fs.FileMode      { return 0o600 }
func (discardInfo) ModTime() time.Time     { return time.Time{} }
func (discardInfo) IsDir() bool            { return false }
func (discardInfo) Sys() any               { return nil }
func (discardInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }
