//go:build nodesim

package nodesim

import (
	"math/rand/v2"
	"path"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	dataDir = "/data"
	// diskSize is small, because the store then scales down its memtables and tables.
	diskSize = 128 << 20
)

// disk is the storage of a machine.
type disk struct {
	files *vfs.MemFS
	// ballast has the sizes of the files in the store's reserve, which take no memory.
	ballast map[string]int64
	// syncLag is added to each sync. While stalled is set, no sync returns.
	syncLag time.Duration
	stalled bool
	// While readsHang is set, no read returns.
	readsHang bool
	// readFaults counts the faults that fail all reads of tables, which may overlap. Reads of badSector always fail.
	readFaults int
	badSector  sector
	// While the disk is full, only free bytes can be written.
	full bool
	free int64
	// broken makes syncs fail.
	broken bool
}

// A sector is a place in a file.
type sector struct {
	path   string
	offset int64
}

func newDisk() disk { return disk{files: vfs.NewCrashableMem(), ballast: map[string]int64{}} }

// image returns a copy of the files with the given percentage of the blocks that were not synced.
func (d *disk) image(unsynced int) *vfs.MemFS {
	return d.files.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsynced, RNG: rand.New(rand.NewPCG(rand.Uint64(), 1))})
}

// mount is the disk as one process sees it. After a crash, that process writes to files that nobody reads.
type mount struct {
	vfs.FS
	p *process
}

// These methods implement invariant.Process.
func (m mount) String() string { return m.p.name }
func (m mount) Ended() bool    { return m.p.dead && !m.p.ending }
func (m mount) Syncs() int     { return m.p.syncs }

func (m mount) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	if m.p.disk.badSector.path == name && !m.p.dead { // a new store has the same names
		m.p.disk.badSector = sector{}
	}
	return file{f, name, m.p}, nil
}

func (m mount) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.FS.ReuseForWrite(old, name, c)
	if err != nil {
		return nil, err
	}
	return file{f, name, m.p}, nil
}

func (m mount) Remove(name string) error {
	if info, err := m.Stat(name); err == nil && !m.p.dead {
		m.p.disk.free += info.Size()
	}
	return m.FS.Remove(name)
}

func (m mount) RemoveAll(dir string) error {
	names, _ := m.List(dir)
	for _, name := range names {
		if info, err := m.Stat(m.PathJoin(dir, name)); err == nil && !m.p.dead {
			m.p.disk.free += info.Size()
		}
	}
	return m.FS.RemoveAll(dir)
}

func (m mount) Stat(name string) (vfs.FileInfo, error) {
	info, err := m.FS.Stat(name)
	if size := m.p.disk.ballast[name]; err == nil && size > 0 {
		info = ballastInfo{info, size}
	}
	return info, err
}

type ballastInfo struct {
	vfs.FileInfo
	size int64
}

func (i ballastInfo) Size() int64 { return i.size }

func (m mount) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := uint64(diskSize * 3 / 4)
	if m.p.disk.full {
		free = min(free, uint64(m.p.disk.free))
	}
	return vfs.DiskUsage{AvailBytes: free, TotalBytes: diskSize, UsedBytes: diskSize - free}, nil
}

type file struct {
	vfs.File
	name string
	p    *process
}

func (f file) allocate(bytes int64) error {
	if d := &f.p.disk; d.full && !f.p.dead {
		if bytes > d.free {
			return syscall.ENOSPC
		}
		d.free -= bytes
	}
	return nil
}

func (f file) Preallocate(_, length int64) error {
	if path.Base(path.Dir(f.name)) != "reserve" {
		return nil
	}
	f.p.disk.ballast[f.name] = length
	return f.allocate(length)
}

func (f file) Write(b []byte) (int, error) {
	if err := f.allocate(int64(len(b))); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

func (f file) SyncData() error { return f.Sync() }

func (f file) Sync() error {
	p := f.p
	p.reached("sync")
	time.Sleep(p.w.sync + rand.N(p.w.sync) + p.disk.syncLag)
	for p.disk.stalled && !p.dead {
		time.Sleep(50 * ms)
		p.lastStalled = p.w.now()
	}
	if p.disk.broken {
		p.mayExit = true
		return syscall.EIO
	}
	p.syncs++
	return f.File.Sync()
}
