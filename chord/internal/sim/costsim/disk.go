package costsim

import (
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// disk is a member's store, which its shards and votes share.
type disk struct {
	node  *node
	cells map[string]register.Cell
	// counter counts the writes of cells, and changed holds its value at the last write of each key.
	counter uint64
	changed map[string]uint64
	// syncing holds the callbacks of the sync in progress, and queued those of the next one.
	syncing, queued []func()
}

func newDisk(n *node) *disk {
	return &disk{node: n, cells: map[string]register.Cell{}, changed: map[string]uint64{}}
}

// Load implements register.Cells.
func (d *disk) Load(key string) (register.Cell, error) { return d.cells[key], nil }

// writeCells is write for a shard's writes.
func (d *disk) writeCells(writes []register.Write, synced func()) {
	size := 0
	for i := range writes {
		w := &writes[i]
		switch {
		case w.Mark != nil: // needs a sync, but its few bytes are not counted
			continue
		case w.Drop:
			delete(d.cells, w.Key)
		default:
			d.cells[w.Key] = w.Cell
			size += len(register.AppendCell(nil, &w.Cell))
		}
		size += len(w.Key)
		d.counter++
		d.changed[w.Key] = d.counter
	}
	d.write(size, synced)
}

// write queues a write of the given size for the next sync, after which synced is called.
func (d *disk) write(size int, synced func()) {
	d.node.cost.DiskBytes += size
	d.queued = append(d.queued, synced)
}

// sync starts a sync of all queued writes, unless one is in progress.
func (d *disk) sync() {
	if len(d.syncing) > 0 || len(d.queued) == 0 {
		return
	}
	d.syncing, d.queued = d.queued, nil
	d.node.cost.Syncs++
	d.node.schedule(d.node.ring.cfg.Sync, func() {
		for i := 0; i < len(d.syncing); i++ { // a callback may add another
			d.syncing[i]()
		}
		d.syncing = nil
		d.sync()
	})
}

// whenDurable calls done, but not before it returns, once all writes so far are durable.
func (d *disk) whenDurable(done func()) {
	switch {
	case len(d.queued) > 0:
		d.queued = append(d.queued, done)
	case len(d.syncing) > 0:
		d.syncing = append(d.syncing, done)
	default:
		d.node.schedule(0, done)
	}
}

// changesAfter returns the keys that were written after the counter had the given value, in order.
func (d *disk) changesAfter(counter uint64) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.changed)), func(key string) bool { return d.changed[key] <= counter })
}
