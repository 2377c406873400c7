package memfs

import (
	"errors"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// extentBytes is the unit in which a file grows. The pages of an extent take memory only once they are written.
const extentBytes = 1 << 20

// content is the data of a file. It lasts while the file has a name or is open.
type content struct {
	used *atomic.Int64 // of the whole file system

	mu      sync.RWMutex
	extents [][]byte
	size    int64
	users   int
}

// newContent returns the content of an empty file that has a name.
func newContent(used *atomic.Int64) *content { return &content{used: used, users: 1} }

func (c *content) open(entry vfs.File) *file {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users++
	return &file{File: entry, content: c}
}

// release frees the memory if the caller was the last user.
func (c *content) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users--
	if c.users > 0 {
		return
	}
	for _, extent := range c.extents {
		freeExtent(extent)
	}
	c.used.Add(-c.size)
	c.extents, c.size = nil, 0
}

// file is an open file. The embedded one is the empty file of the same name.
type file struct {
	vfs.File
	*content
	read   int64 // the offset of the next Read
	closed atomic.Bool
}

// Write appends to the file.
func (f *file) Write(p []byte) (written int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for written < len(p) {
		if f.size == int64(len(f.extents))*extentBytes {
			extent, err := allocateExtent()
			if err != nil {
				return written, err
			}
			f.extents = append(f.extents, extent)
		}
		n := copy(f.extents[f.size/extentBytes][f.size%extentBytes:], p[written:])
		written += n
		f.size += int64(n)
		f.used.Add(int64(n))
	}
	return written, nil
}

func (f *file) WriteAt([]byte, int64) (int, error) { return 0, errors.ErrUnsupported }

func (f *file) ReadAt(p []byte, offset int64) (n int, err error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	available := int(min(int64(len(p)), f.size-offset))
	for n < available {
		at := offset + int64(n)
		n += copy(p[n:available], f.extents[at/extentBytes][at%extentBytes:])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.read)
	f.read += int64(n)
	if n > 0 {
		return n, nil
	}
	return 0, err
}

func (f *file) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	return sizedInfo{info, f.size}, nil
}

func (f *file) Close() error {
	wasClosed := f.closed.Swap(true)
	if wasClosed {
		return fs.ErrClosed
	}
	f.release()
	return f.File.Close()
}

type sizedInfo struct {
	vfs.FileInfo
	size int64
}

func (i sizedInfo) Size() int64 { return i.size }
