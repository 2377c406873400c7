package core

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/store"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// A member protects its disk in two stages, so that its store does not fail and deletes keep working:
//
//   - While the disk is full, it refuses writes that make a value larger.
//   - While the store is exhausted, which means that its reserve is nearly gone too, it refuses every write
//     that stores a value. That includes deletes in transactions and fenced deletes, which store the old
//     value once more until they are decided.
//
// It refuses them only as an owner. Every node, including this one, keeps writing a key as long as that has a
// quorum of owners with free space; see chord/register/space.go.

// DiskInterval is how often a member measures its disk.
const DiskInterval = 5 * time.Second

// lowSpaceRatio is the used fraction of a disk above which a member warns.
const lowSpaceRatio = 0.85

// DiskSpace is the free and total space of a disk, in bytes.
type DiskSpace struct{ Free, Total uint64 }

// Full reports whether a member must stop growing.
func (r DiskSpace) Full() bool { return store.Space{Free: r.Free, Total: r.Total}.Full() }

// Low reports whether an operator should free some space.
func (r DiskSpace) Low() bool {
	return float64(r.Total-r.Free) > lowSpaceRatio*float64(r.Total) || r.Full()
}

func (c *Core) measureDisk() (DiskSpace, error) {
	if c.MeasureDisk != nil {
		return c.MeasureDisk(c.DataDir)
	}
	s := c.Store.MeasureSpace()
	return DiskSpace{s.Free, s.Total}, nil
}

// UpdateDiskSpace measures the disk, and notifies the other nodes when it becomes full or has space again.
func (c *Core) UpdateDiskSpace() {
	if c.Store == nil || c.Memory {
		return
	}
	r, err := c.measureDisk()
	if err != nil {
		return // the store reports its own failures
	}
	if r.Full() && !c.measuredFull() {
		c.fullSince.Store(int64(c.Uptime()))
	}
	before := c.disk.Swap(&r)
	if was := before != nil && before.Full(); was != r.Full() {
		if r.Full() {
			c.Log.Error("the disk is nearly full: this member stores no new data until space is freed; "+
				"writes depend on the other members, and deletes still work", "dir", c.DataDir, "free", r.Free, "of", r.Total)
		} else {
			c.Log.Info("the disk has free space again", "dir", c.DataDir, "free", r.Free)
		}
	}
	if c.Gossip.Self().Full != r.Full() {
		_ = c.Gossip.SetFull(r.Full()) // a flag cannot make the node's metadata invalid
	}
	if m := c.Metrics; m != nil {
		m.SetGauge([]string{"disk", "free", "bytes"}, float32(r.Free))
		m.SetGauge([]string{"disk", "size", "bytes"}, float32(r.Total))
	}
}

// NoticeFullDisk measures the disk if the store, which measures as it writes, has found it full. A fast writer fills a
// disk between two periodic measurements.
func (c *Core) NoticeFullDisk() {
	if !c.measuredFull() && c.Store != nil && c.Store.Space().Full() {
		c.UpdateDiskSpace()
	}
}

// DiskFull reports whether the disk is full.
func (c *Core) DiskFull() bool {
	c.NoticeFullDisk()
	return c.measuredFull()
}

// DiskCritical reports whether the disk is too full even for a forced removal.
func (c *Core) DiskCritical() bool {
	if !c.DiskFull() {
		return false
	}
	r, err := c.measureDisk()
	return err == nil && diskspace.Critical(r.Free, r.Total)
}

// RoomUntilCritical returns how many bytes can be written until DiskCritical holds, or 0 if that is unknown.
func (c *Core) RoomUntilCritical() uint64 {
	r, err := c.measureDisk()
	if err != nil || diskspace.Critical(r.Free, r.Total) {
		return 0
	}
	return r.Free - diskspace.CriticalFree(r.Total)
}

// measuredFull reports whether the last measurement found the disk full.
func (c *Core) measuredFull() bool {
	r := c.DiskSpace()
	return r != nil && r.Full()
}

// Disks returns what the shards need to know about full disks. It measures nothing and takes no lock.
func (c *Core) Disks() register.Disks {
	d := register.Disks{FullPeers: *c.Peers.full.Load()}
	if c.measuredFull() {
		d.Full, d.Exhausted, d.Since = true, c.Store.Exhausted(), time.Duration(c.fullSince.Load())
	}
	return d
}

// DiskSpace returns the last measurement of the disk, or nil if there is none.
func (c *Core) DiskSpace() *DiskSpace { return c.disk.Load() }
