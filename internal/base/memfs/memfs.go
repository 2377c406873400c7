// Package memfs is the file system of a member that keeps its data in memory.
//
// Pebble's own keeps files in the Go heap, where a growing file is copied again and again, and where the garbage collector
// lets the heap grow to a multiple of all files. Here a file takes its size, and returns that to the system when it is
// removed. The file system reports the free memory as its free space, so the store treats it like any disk that it
// shares with other programs.
package memfs

import (
	"errors"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// measureInterval is how long a measurement of the free memory is used. The files are counted at every call.
	measureInterval = 50 * time.Millisecond
	// headroom is the free memory that does not count as free space. The process needs it for a burst of requests, and for
	// the pages of its own program.
	headroom = 32 << 20
)

// FS is the file system. Its files are written from beginning to end, as Pebble writes them, and have no hard links.
type FS struct {
	// FS holds the directories, and an empty file under each name.
	vfs.FS
	freeMemory func() (free uint64, known bool)
	used       atomic.Int64

	mu    sync.Mutex
	files map[string]*content

	measuring  sync.Mutex
	measuredAt time.Time
	capacity   int64 // the files and the free memory at that time, less the headroom
}

// New returns an empty file system. Its memory is released only by the removal of its files.
func New(freeMemory func() (free uint64, known bool)) *FS {
	return &FS{FS: vfs.NewMem(), freeMemory: freeMemory, files: map[string]*content{}}
}

// GetDiskUsage implements vfs.FS.
func (m *FS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	m.measuring.Lock()
	defer m.measuring.Unlock()
	used := m.used.Load()
	if time.Since(m.measuredAt) >= measureInterval {
		free, known := m.freeMemory()
		if !known {
			return vfs.DiskUsage{}, vfs.ErrUnsupported
		}
		m.measuredAt, m.capacity = time.Now(), used+int64(free)-headroom
	}
	total := max(m.capacity, used)
	return vfs.DiskUsage{UsedBytes: uint64(used), AvailBytes: uint64(total - used), TotalBytes: uint64(total)}, nil
}

// Create implements vfs.FS.
func (m *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	entry, err := m.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	m.unlink(name)
	c := newContent(&m.used)
	m.files[path.Clean(name)] = c
	return c.open(entry), nil
}

// ReuseForWrite implements vfs.FS. It starts an empty file, because old contents would only take memory.
func (m *FS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	err := m.Remove(from)
	if err != nil {
		return nil, err
	}
	return m.Create(to, category)
}

// Open implements vfs.FS.
func (m *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	entry, err := m.FS.Open(name, opts...)
	c := m.files[path.Clean(name)]
	if err != nil || c == nil { // a directory or a lock
		return entry, err
	}
	return c.open(entry), nil
}

// Stat implements vfs.FS.
func (m *FS) Stat(name string) (vfs.FileInfo, error) {
	f, err := m.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

// Rename implements vfs.FS, for files.
func (m *FS) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.FS.Rename(from, to)
	c := m.files[path.Clean(from)]
	if err != nil || c == nil {
		return err
	}
	delete(m.files, path.Clean(from))
	m.unlink(to)
	m.files[path.Clean(to)] = c
	return nil
}

// Remove implements vfs.FS.
func (m *FS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unlink(name)
	return m.FS.Remove(name)
}

// RemoveAll implements vfs.FS.
func (m *FS) RemoveAll(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.files {
		if strings.HasPrefix(name+"/", path.Clean(dir)+"/") {
			m.unlink(name)
		}
	}
	return m.FS.RemoveAll(dir)
}

// unlink takes the content from a name, if it has any. The caller must hold m.mu.
func (m *FS) unlink(name string) {
	name = path.Clean(name)
	c := m.files[name]
	if c != nil {
		delete(m.files, name)
		c.release()
	}
}

// Link fails, so that Pebble copies the file.
func (m *FS) Link(_, _ string) error { return errors.ErrUnsupported }

// OpenReadWrite fails, because files are written only once.
func (m *FS) OpenReadWrite(string, vfs.DiskWriteCategory, ...vfs.OpenOption) (vfs.File, error) {
	return nil, errors.ErrUnsupported
}
