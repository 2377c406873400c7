package store

import (
	"errors"
	"io/fs"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// Space describes the file system of a data directory. For a store in memory, the free memory is the free
// space. The zero value means that the size is unknown.
type Space struct {
	// Free is what a user other than root may still write. It excludes the store's reserve.
	Free uint64
	// Total is the used space plus Free. Blocks that the file system keeps back count as neither, so the
	// used fraction agrees with df.
	Total uint64
}

func (s Space) level() diskspace.Level { return diskspace.Space(s).Level() }

// Full reports whether the store should stop growing. It needs the space that is left for
// deletes and compactions.
func (s Space) Full() bool { return s.level() >= diskspace.Full }

// low reports whether the disk is full or soon will be, so that the store compacts eagerly.
func (s Space) low() bool { return s.level() >= diskspace.Scarce }

// critical reports whether writes must wait for compactions.
func (s Space) critical() bool { return s.level() >= diskspace.Critical }

// smallDisk is the size below which memtables, tables and levels shrink with the disk, so
// that a flush or a compaction fits into the reserve. They shrink to a 16th at most.
const smallDisk = 2 << 30

// memoryScale is the size of the largest disk for which a store in memory sizes its files. With larger ones, the
// overwritten values that await a compaction take several times as much memory as a small store's data.
const memoryScale = smallDisk / 4

// scale returns a size that suits a large disk, reduced to suit this one.
func (s Space) scale(bytes uint64) uint64 {
	if s.Total == 0 || s.Total >= smallDisk {
		return bytes
	}
	return bytes * max(s.Total, smallDisk/16) / smallDisk
}

// LogBytes returns about how much of this disk the write-ahead log and the change log take once they have grown.
func (s Space) LogBytes() uint64 { return s.scale((memTables+1)*memTableBytes + logBytes) }

// volume measures the file system of a data directory.
type volume struct {
	fs      vfs.FS
	dir     string
	reserve *reserve
	// atOpen is the first measurement, which sets the sizes of Pebble's files.
	atOpen Space
	last   atomic.Pointer[Space]
	// exhausted is what Store.Exhausted reports.
	exhausted atomic.Bool
}

func newVolume(d *directory) *volume {
	v := &volume{fs: d.fs, dir: d.path, reserve: d.reserve}
	v.last.Store(&Space{})
	v.atOpen = v.measure()
	return v
}

// known reports whether the size of the file system is known.
func (v *volume) known() bool { return v.atOpen.Total > 0 }

// measure queries the file system. If that fails, it returns the previous measurement.
func (v *volume) measure() Space {
	if u, err := v.fs.GetDiskUsage(v.dir); err == nil {
		v.last.Store(&Space{Free: u.AvailBytes, Total: u.UsedBytes + u.AvailBytes})
	}
	return *v.last.Load()
}

// usable returns how much the store can write if it gives up its reserve.
func (v *volume) usable(s Space) uint64 { return s.Free + v.reserve.bytes() }

// Space returns the latest measurement, at no cost. The store measures every few seconds,
// and after every 256 KiB that it writes.
func (s *Store) Space() Space { return *s.volume.last.Load() }

// MeasureSpace is Space with a new measurement.
func (s *Store) MeasureSpace() Space { return s.volume.measure() }

// Exhausted reports whether the disk has almost no space left, even counting the reserve. The caller must
// then reject every write that carries a value, even one that would not grow the data.
func (s *Store) Exhausted() bool { return s.volume.exhausted.Load() }

// OwnBytes returns the disk space of the database and the reserve. Unlike Stats.DiskBytes, it leaves out the rest of
// the data directory, such as stores that were set aside, and it reads no table.
func (s *Store) OwnBytes() (uint64, error) {
	database, err := allocatedUnder(s.dir.fs, s.dir.join(databaseName))
	return database + s.volume.reserve.bytes(), err
}

// allocatedUnder returns the disk space of a directory and everything in it, as du counts it.
func allocatedUnder(fsys vfs.FS, path string) (uint64, error) {
	info, err := fsys.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil // Pebble removed it after it was listed
	}
	if err != nil {
		return 0, err
	}
	total := allocated(info)
	if !info.IsDir() {
		return total, nil
	}
	names, err := fsys.List(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return total, nil // lost+found belongs to root
	}
	for _, name := range names {
		size, err := allocatedUnder(fsys, fsys.PathJoin(path, name))
		if err != nil {
			return 0, err
		}
		total += size
	}
	return total, err
}
