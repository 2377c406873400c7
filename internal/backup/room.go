package backup

import (
	"fmt"
	"io"

	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// roomCheckBytes is how much of a file may be written on the basis of one look at the free space.
const roomCheckBytes = 1 << 20

// LeaveRoomFor makes Probe and Put fail before they take space that a member needs, whenever its data directory is on the
// same file system. That can change, as when a volume is unmounted. Call it before any other method.
func (d *Directory) LeaveRoomFor(dataDir string) {
	d.LeaveRoomIf(func(uint64) bool {
		_, _, shared := diskspace.Shared(d.path, dataDir)
		return shared
	})
}

// LeaveRoomIf is like LeaveRoomFor, but asks whether a member is on the file system, which has total bytes. It asks only
// while that runs low.
func (d *Directory) LeaveRoomIf(hasMember func(total uint64) bool) {
	d.hasMember = hasMember
	d.measure = func() (free, total uint64, ok bool) { return diskspace.Shared(d.path, d.path) }
}

// WithinRoom returns a writer for a file in the directory, which fails as Put does.
func (d *Directory) WithinRoom(file io.Writer) io.Writer { return &roomWriter{file: file, dir: d} }

// checkRoom returns an error if size more bytes would take space that a member needs.
func (d *Directory) checkRoom(size int) error {
	if d.measure == nil {
		return nil
	}
	free, total, ok := d.measure()
	if keep := diskspace.Headroom(total); ok && free < keep+uint64(size) && d.hasMember(total) {
		return fmt.Errorf("%s is on the disk of a member, and backups must leave %d MiB of that free; save them to "+
			"another disk or a bucket, or delete old ones and keep fewer", d.path, keep>>20)
	}
	return nil
}

// A roomWriter writes a file in a Directory for as long as checkRoom allows it.
type roomWriter struct {
	file    io.Writer
	dir     *Directory
	allowed int
}

func (w *roomWriter) Write(p []byte) (int, error) {
	if len(p) > w.allowed {
		next := max(len(p), roomCheckBytes)
		if err := w.dir.checkRoom(next); err != nil {
			return 0, err
		}
		w.allowed = next
	}
	w.allowed -= len(p)
	return w.file.Write(p)
}
