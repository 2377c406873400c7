package core

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// Package diskspace says what each level of a disk allows. A full member refuses writes only as an owner. Every node,
// including this one, keeps writing a key as long as that has a quorum of owners with room; see register/space.go.
// For a member in memory, the memory that its process may still take stands for the disk.

// DiskInterval is how often a member measures its disk.
const DiskInterval = 5 * time.Second

func (c *Core) measureDisk() diskspace.Space {
	if c.MeasureDisk != nil {
		return diskspace.Space(c.MeasureDisk())
	}
	return diskspace.Space(c.Store.MeasureSpace())
}

// UpdateDiskSpace measures the disk, and notifies the other nodes when it becomes full or has space again.
func (c *Core) UpdateDiskSpace() {
	if c.Store == nil {
		return
	}
	r := c.measureDisk()
	full := r.Level() >= diskspace.Full
	if full && !c.measuredFull() {
		c.fullSince.Store(int64(c.Uptime()))
	}
	before := c.disk.Swap(&r)
	switch was := before != nil && before.Level() >= diskspace.Full; {
	case full && !was && c.Memory:
		c.Log.Error("the memory is nearly full: this member stores no new data until memory is freed; "+
			"writes depend on the other members, and deletes still work", "free", r.Free, "of", r.Total)
	case was && !full && c.Memory:
		c.Log.Info("there is free memory again", "free", r.Free)
	case full && !was:
		c.Log.Error("the disk is nearly full: this member stores no new data until space is freed; "+
			"writes depend on the other members, and deletes still work", "dir", c.DataDir, "free", r.Free, "of", r.Total)
	case was && !full:
		c.Log.Info("the disk has free space again", "dir", c.DataDir, "free", r.Free)
	}
	if c.Gossip.Self().Full != full {
		_ = c.Gossip.SetFull(full) // a flag cannot make the node's metadata invalid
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

// measuredFull reports whether the last measurement found the disk full.
func (c *Core) measuredFull() bool { return c.DiskSpace().Level() >= diskspace.Full }

// Medium returns the word for what holds a member's data, for messages about space.
func (c *Core) Medium(member ring.Node) string {
	inMemory := func(g gossip.Node) bool { return g.ID.Node() == member && g.Memory }
	if member == c.ID.Node() && c.Memory || slices.ContainsFunc(c.Gossip.Members(), inMemory) {
		return "memory"
	}
	return "disk"
}

// Disks returns what the shards need to know about full disks. It measures nothing and takes no lock.
func (c *Core) Disks() register.Disks {
	d := register.Disks{FullPeers: *c.Peers.full.Load()}
	if c.measuredFull() {
		d.Full, d.Exhausted, d.Since = true, c.Store.Exhausted(), time.Duration(c.fullSince.Load())
	}
	return d
}

// DiskSpace returns the last measurement of the disk, which is zero if there is none.
func (c *Core) DiskSpace() diskspace.Space {
	if r := c.disk.Load(); r != nil {
		return *r
	}
	return diskspace.Space{}
}
