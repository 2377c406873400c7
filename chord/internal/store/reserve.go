package store

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// reservePiece is the size of one file of the reserve.
const reservePiece = 4 << 20

// reserve is a directory of ballast files. When a write finds the disk full, the store removes one of them
// and retries, so it can start, delete and compact even after another program has filled the disk. The
// reserve is released piece by piece, because that program would take any space that the store does not use
// immediately.
type reserve struct {
	fs  vfs.FS
	dir string

	// resizing is held for a whole resize. Two at once would both add the last piece.
	resizing sync.Mutex

	mu     sync.Mutex
	pieces []string // paths
	count  atomic.Uint64
}

// load finds the pieces left by an earlier run. It removes those that occupy no space, which happens after
// a crash or in a copy of the data directory.
func (r *reserve) load() {
	names, _ := r.fs.List(r.dir) // without a reserve the store still works
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		if path := r.fs.PathJoin(r.dir, name); r.isAllocated(path) {
			r.pieces = append(r.pieces, path)
		} else {
			_ = r.fs.Remove(path)
		}
	}
	r.count.Store(uint64(len(r.pieces)))
}

func (r *reserve) isAllocated(path string) bool {
	info, err := r.fs.Stat(path)
	return err == nil && max(allocated(info), uint64(info.Size())) >= reservePiece
}

func (r *reserve) bytes() uint64 { return r.count.Load() * reservePiece }

// grow adds one piece.
func (r *reserve) grow() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.fs.MkdirAll(r.dir, databaseMode); err != nil {
		return err
	}
	var path string
	for n := len(r.pieces); path == "" || slices.Contains(r.pieces, path); n++ {
		path = r.fs.PathJoin(r.dir, strconv.Itoa(n))
	}
	f, err := r.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if f.Preallocate(0, reservePiece) != nil || !r.isAllocated(path) {
		_, err = io.CopyN(f, rand.Reader, reservePiece) // a file system may compress zeros
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, r.fs.Remove(path))
	}
	r.pieces = append(r.pieces, path)
	r.count.Add(1)
	return nil
}

// shrink gives one piece back to the file system, and reports whether there was one.
func (r *reserve) shrink() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pieces) == 0 {
		return false
	}
	last := len(r.pieces) - 1
	if err := r.fs.Remove(r.pieces[last]); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	r.pieces = r.pieces[:last]
	r.count.Store(uint64(last))
	return true
}

// retry repeats an operation for as long as it finds the disk full and the reserve has a piece to release.
// The operation must be safe to repeat, which a sync is not.
func (r *reserve) retry(run func() error) error {
	for {
		if err := run(); !outOfSpace(err) || !r.shrink() {
			return err
		}
	}
}

func outOfSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// resizeReserve grows or shrinks the reserve toward its target, as far as free space allows. A store in memory has
// none, because no write there fails for lack of space.
func (c *compactor) resizeReserve() {
	if c.store.opts.Memory || !c.store.volume.known() || c.store.acquire() != nil {
		return
	}
	defer c.store.release()
	r := c.store.volume.reserve
	r.resizing.Lock()
	defer r.resizing.Unlock()
	target := diskspace.Reserve(c.store.volume.measure().Total, uint64(c.store.db.Metrics().Total().TablesSize))
	for r.bytes() > target && r.shrink() {
	}
	for r.bytes()+reservePiece <= target && !c.store.volume.measure().critical() {
		if err := r.grow(); err != nil {
			c.store.log.Debug("cannot extend the disk reserve", "error", err)
			return
		}
	}
}
