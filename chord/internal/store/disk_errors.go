package store

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"
)

// EIO may mean a bad sector, or storage that is away for a moment, perhaps for all members at once. It counts as
// damage only if it lasts, and if other files can be read meanwhile.

const (
	// badSectorTime is how long a read must keep failing, and rereadPause is the delay between attempts.
	badSectorTime, rereadPause = 5 * time.Second, 500 * time.Millisecond
	// maxWitnesses is how many other tables are tried to find out whether the disk works.
	maxWitnesses = 3
)

// errDiskUnreadable means that a read error says nothing about the file, because others cannot be read either.
var errDiskUnreadable = errors.New("the disk fails all reads")

// reread repeats a read of a file that has failed with EIO, until it ends otherwise or for as long as wanted returns
// true. A final EIO means a bad sector, unless the error also wraps errDiskUnreadable.
func (d *disk) reread(name string, read func() error, wanted func() bool) error {
	for {
		err := read()
		if !errors.Is(err, syscall.EIO) {
			return err
		}
		if !wanted() {
			break
		}
		select {
		case <-time.After(rereadPause):
		case <-d.closed:
			return fmt.Errorf("%w: %w", errDiskUnreadable, err) // for all that is known
		}
	}
	// An outage may begin or end at any point, so the last attempt comes between two successful reads.
	workedBefore := d.readsOthers(name)
	err := read()
	if errors.Is(err, syscall.EIO) && !(workedBefore && d.readsOthers(name)) {
		return fmt.Errorf("%w: %w", errDiskUnreadable, err)
	}
	return err
}

// readsOthers reports whether the disk can read another table, or the FORMAT file if there is none.
func (d *disk) readsOthers(name string) bool {
	names, err := d.FS.List(d.PathJoin(d.volume.dir, databaseName))
	if err != nil {
		return false
	}
	tried := 0
	for _, other := range names {
		if !strings.HasSuffix(other, tableSuffix) || other == d.PathBase(name) {
			continue
		}
		err := d.readFirstByte(d.PathJoin(d.volume.dir, databaseName, other))
		if err == nil {
			return true
		}
		if errors.Is(err, syscall.EIO) { // otherwise the table is new and empty, or gone
			tried++
		}
		if tried == maxWitnesses {
			break
		}
	}
	return tried == 0 && d.readFirstByte(d.PathJoin(d.volume.dir, formatName)) == nil
}

func (d *disk) readFirstByte(path string) error {
	f, err := d.FS.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	dropPageCache(f)
	_, err = f.ReadAt([]byte{0}, 0)
	return err
}

// bePatient makes all reads wait out a passing EIO, until the returned function is called. It is for the moments at
// which a failed read has lasting consequences, such as a start.
func (d *disk) bePatient() (end func()) {
	d.patient.Add(1)
	return func() { d.patient.Add(-1) }
}

// readWithPatience runs a read, and repeats it while the disk is patient. It then fails the store if no file
// can be read.
func (d *disk) readWithPatience(name string, read func() error) error {
	defer d.reads.begin().Add(-1)
	err := read()
	if d.patient.Load() == 0 || !errors.Is(err, syscall.EIO) {
		return err
	}
	began := time.Now()
	err = d.reread(name, read, func() bool { return d.patient.Load() > 0 && time.Since(began) < badSectorTime })
	if errors.Is(err, errDiskUnreadable) && time.Since(began) >= badSectorTime {
		d.fail(fmt.Errorf("read %s: %w", name, err))
	}
	return err
}
