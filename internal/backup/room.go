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
	d.sharedSpace = func() (free, total uint64, ok bool) { return diskspace.Shared(d.path, dataDir) }
}

// checkRoom returns an error if size more bytes would take space that a member needs.
func (d *Directory) checkRoom(size int) error {
	if d.sharedSpace == nil {
		return nil
	}
	free, total, shared := d.sharedSpace()
	if keep := diskspace.Headroom(total); shared && free < keep+uint64(size) {
		return fmt.Errorf("%s is on the disk of a member, and snapshots must leave %d MiB of that free; save them to "+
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
