package ringsim

import (
	"errors"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// disk holds a node's durable state. One sync runs at a time, and covers all queued writes (group commit).
// A crash keeps everything synced, plus a random prefix of the sync in progress.
type disk struct {
	node  *node
	cells map[string]register.Cell
	mark  register.Mark
	// fences is the fence table.
	fences register.Fences
	// votes holds the open votes.
	votes map[register.Ballot][]byte
	// chain holds the configurations that the node has installed, oldest first.
	chain []*ring.Configuration
	// copied is the node's progress in copying the keys that it will own.
	copied copyProgress
	// changed lists the keys whose cells became durable in this incarnation of the node.
	changed []string
	log     changeLog
	queue   []diskWrite
	syncing []diskWrite
	broken  bool // permanently
	// starts counts the node's starts with this disk, and had is the disk's state at the first start since
	// the node was last admitted. Both are used only with Options.StaleDisks.
	starts uint64
	had    restart.DirState
}

// copyProgress is the progress of copying in one epoch.
type copyProgress struct {
	transfer.Progress
	epoch uint64
}

// diskWrite is one entry in the disk's ordered queue: a shard's write, a configuration, fence entries, copy
// progress, a vote, or an empty entry that acts as a barrier.
type diskWrite struct {
	write   register.Write
	install *ring.Configuration
	fences  []register.FenceEntry
	copied  *copyProgress
	vote    vote.Write
	joined  bool   // a crash keeps the entry only if it keeps the next one
	done    func() // called once the entry is durable
}

// Load returns the durable cell of key. The shard tracks its unsynced cells itself.
func (d *disk) Load(key string) (register.Cell, error) {
	if d.broken {
		return register.Cell{}, errors.New("the disk is broken")
	}
	return d.cells[key], nil
}

func (d *disk) write(ws []register.Write) {
	for _, w := range ws {
		d.queue = append(d.queue, diskWrite{write: w})
	}
	d.sync()
}

// writeVote makes a shard's writes and a change of the stored votes durable, atomically.
func (d *disk) writeVote(ws []register.Write, v vote.Write, done func()) {
	if len(ws) == 0 && v.Ballot.IsZero() && done == nil {
		return
	}
	for _, w := range ws {
		d.queue = append(d.queue, diskWrite{write: w, joined: true})
	}
	d.queue = append(d.queue, diskWrite{vote: v, done: done})
	d.sync()
}

// written returns the cell last written for key, which may not be durable yet.
func (d *disk) written(key string) register.Cell {
	cell := d.cells[key]
	for _, items := range [][]diskWrite{d.syncing, d.queue} {
		for i := range items {
			if w := &items[i].write; w.Seq > 0 && w.Mark == nil && w.Key == key {
				cell = w.Cell // the zero cell if it was dropped
			}
		}
	}
	return cell
}

// saveCopyProgress records c after all earlier writes.
func (d *disk) saveCopyProgress(c copyProgress) {
	d.queue = append(d.queue, diskWrite{copied: &c})
	d.sync()
}

// install makes a configuration durable.
func (d *disk) install(c *ring.Configuration, done func()) {
	d.queue = append(d.queue, diskWrite{install: c, done: done})
	d.sync()
}

// fence makes fence table entries durable.
func (d *disk) fence(entries []register.FenceEntry, done func()) {
	d.queue = append(d.queue, diskWrite{fences: entries, done: done})
	d.sync()
}

// flush calls done once all earlier writes are durable.
func (d *disk) flush(done func()) {
	d.queue = append(d.queue, diskWrite{done: done})
	d.sync()
}

func (d *disk) sync() {
	if len(d.syncing) > 0 || len(d.queue) == 0 {
		return
	}
	d.syncing, d.queue = d.queue, nil
	k := d.node.sim.kernel
	t := k.Between(200*time.Microsecond, 4*time.Millisecond)
	if k.Chance(d.node.sim.stalls) {
		t += k.Between(0, 700*time.Millisecond) // a stall
	}
	boot := d.node.boot
	k.After(t, func() {
		alive := func() bool { return d.node.boot == boot && d.node.up && !d.broken }
		if !alive() {
			return
		}
		items := d.syncing
		d.apply(items)
		d.syncing = nil
		var last uint64
		for _, it := range items {
			last = max(last, it.write.Seq)
		}
		if last > 0 {
			d.node.do(func(now register.Now) { d.node.shard.Synced(now, last) })
		}
		for _, it := range items {
			if it.done != nil && alive() {
				it.done()
			}
		}
		if alive() {
			d.sync()
		}
	})
}

func (d *disk) apply(items []diskWrite) {
	for _, it := range items {
		w := &it.write
		for i := range it.fences {
			d.fences.Learn(&it.fences[i])
		}
		switch {
		case it.copied != nil:
			d.copied = *it.copied
		case it.install != nil:
			d.chain = append(d.chain, it.install)
		case it.vote.Vote != nil:
			if d.votes == nil {
				d.votes = map[register.Ballot][]byte{}
			}
			d.votes[it.vote.Ballot] = it.vote.Vote
		case !it.vote.Ballot.IsZero():
			delete(d.votes, it.vote.Ballot)
		case w.Seq == 0:
		case w.Mark != nil:
			d.mark = *w.Mark
		case w.Drop:
			delete(d.cells, w.Key)
			d.changed = append(d.changed, w.Key)
			d.logWrite(w)
		default:
			d.cells[w.Key] = w.Cell
			d.changed = append(d.changed, w.Key)
			d.logWrite(w)
		}
	}
}

// counter returns a change counter that increases across incarnations of the node.
func (d *disk) counter() uint64 { return uint64(d.node.boot)<<32 + uint64(len(d.changed)) }

// changesAfter returns the keys that changed after counter. known is false if the node no longer has that
// information.
func (d *disk) changesAfter(counter uint64) (keys []string, known bool) {
	if counter>>32 != uint64(d.node.boot) || d.node.sim.kernel.Chance(0.01) {
		return nil, false
	}
	keys = slices.Sorted(slices.Values(d.changed[counter&(1<<32-1):]))
	return slices.Compact(keys), true
}

func (d *disk) crash() {
	if n := len(d.syncing); n > 0 {
		kept := d.node.sim.kernel.Rand.IntN(n + 1)
		for kept > 0 && d.syncing[kept-1].joined {
			kept--
		}
		d.apply(d.syncing[:kept])
	}
	d.syncing, d.queue, d.changed = nil, nil, nil
}
