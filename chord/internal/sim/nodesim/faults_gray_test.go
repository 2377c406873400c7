//go:build nodesim

package nodesim

import (
	"io/fs"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// With these faults, a machine still answers gossip.
var (
	smallMTU     = fault{"loss of large packets", func(m *machine) func() { return with(&m.link, link{mtu: 1400}) }}
	narrowLink   = fault{"256 kbit/s", func(m *machine) func() { return with(&m.link, link{perByte: 8 * time.Second / 256_000}) }}
	hangingReads = fault{"hanging reads", func(m *machine) func() { return with(&m.disk.readsHang, true) }}
	verySlowDisk = fault{"very slow disk", func(m *machine) func() { return with(&m.disk.syncLag, 5*time.Second) }}
	blockedMesh  = fault{"all mesh ports blocked", func(m *machine) func() { return m.w.block(m.w.others(), m.w.others(), meshPort) }}
)

const incoming, outgoing = 0, 1

// maxQueueDelay is the backlog at which a link drops packets.
const maxQueueDelay = 2 * time.Second

// link connects a machine to the network. The zero value has no limits.
type link struct {
	mtu     int
	perByte time.Duration
	// busyUntil is when the queue of each direction will be empty.
	busyUntil [2]time.Duration
}

// carry returns how long a packet takes to pass the link, or false if it is lost.
func (l *link) carry(direction int, now time.Duration, size int) (time.Duration, bool) {
	queued := max(l.busyUntil[direction]-now, 0)
	if l.mtu > 0 && size > l.mtu || queued > maxQueueDelay {
		return 0, false
	}
	delay := queued + time.Duration(size)*l.perByte
	l.busyUntil[direction] = now + delay
	return delay, true
}

func (m mount) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := m.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return openedFile{f, name, m.p}, nil
}

// openedFile is a file that is open for reading.
type openedFile struct {
	vfs.File
	name string
	p    *process
}

func (f openedFile) ReadAt(b []byte, offset int64) (int, error) {
	for f.p.disk.readsHang && !f.p.dead {
		time.Sleep(50 * ms)
		f.p.lastStalled = f.p.w.now()
	}
	d := &f.p.disk
	hitsSector := f.name == d.badSector.path && offset <= d.badSector.offset && d.badSector.offset < offset+int64(len(b))
	if hitsSector || (d.readFaults > 0 && strings.HasSuffix(f.name, ".sst")) {
		return 0, &fs.PathError{Op: "read", Path: f.name, Err: syscall.EIO}
	}
	return f.File.ReadAt(b, offset)
}
