package ringsim

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// transferEnv is the environment in which transfer.Copy runs on a node that copies its new keys in a joint
// configuration.
type transferEnv struct {
	fenceEnv
	conf *ring.Configuration
}

var _ transfer.Ring = transferEnv{}

var (
	errEpochOver = errors.New("the epoch is over")
	errNotTaken  = errors.New("a cell was not taken")
)

// startCopy starts copying keys for the configuration that the node has entered.
func (n *node) startCopy() {
	c := n.conf()
	if !c.New.Has(n.full) {
		return
	}
	by, from := n.placement, transfer.Progress{}
	if n.disk.copied.epoch == c.Epoch {
		from = n.disk.copied.Progress
	}
	n.spawn(time.Hour, func(p *process) {
		if n.voter != nil && !p.wait(time.Hour, func(done func()) { n.afterVotes(c.Epoch, "", done) }) {
			return
		}
		if transfer.Copy(transferEnv{fenceEnv{p}, c}, by, n.id, from) == nil && n.conf() == c {
			n.copied = true
		}
	})
}

// over reports whether the node has left the configuration.
func (c transferEnv) over() bool { return c.node.conf() != c.conf }

// requestInEpoch sends a request to a member, which replies only if it has entered the epoch. The reply
// also carries the member's fence table. If the request reads cells, it first waits for the member's votes.
func (c transferEnv) requestInEpoch(member ring.Node, readsCells bool, at func(to *node) (answer func())) error {
	if c.over() {
		return errEpochOver
	}
	return c.request(member, func(to *node, reply func(func())) {
		if to.conf().Epoch != c.conf.Epoch {
			return // a node serves no data for an epoch that it has not entered
		}
		serve := func() {
			answer, entries := at(to), to.fenceTable()
			reply(func() {
				c.node.learnFences(entries, nil)
				answer()
			})
		}
		if readsCells {
			to.afterVotes(c.conf.Epoch, "", serve)
		} else {
			serve()
		}
	})
}

func (c transferEnv) Handshake(member ring.Node) (bound, keys uint64, err error) {
	err = c.requestInEpoch(member, false, func(to *node) func() {
		b := to.shard.Bound()
		return func() { bound = b }
	})
	return bound, 0, err
}

// Page returns one page of keys. Pages are small in some runs, so that a copy needs several.
func (c transferEnv) Page(member ring.Node, after string, _ time.Duration) (page transfer.Page, err error) {
	caller, limit := c.node.full, 1+c.node.sim.seed%8
	err = c.requestInEpoch(member, true, func(to *node) func() {
		var p transfer.Page
		for _, key := range slices.Sorted(maps.Keys(to.disk.cells)) {
			if key <= after {
				continue
			}
			if p.Scanned == limit {
				p.More = true
				break
			}
			p.Scanned++
			p.Next = key
			if c.node.sim.placementOf(c.conf).OwnsNew(caller, key) {
				p.Notes = append(p.Notes, transfer.Note{Key: key, Accepted: to.disk.cells[key].Accepted})
			}
		}
		return func() { page = p }
	})
	return page, err
}

func (c transferEnv) Cells(member ring.Node, keys []string) (cells []*register.Cell, err error) {
	err = c.requestInEpoch(member, true, func(to *node) func() {
		var some []*register.Cell
		for _, key := range keys[:min(len(keys), pageCells)] {
			if cell, ok := to.disk.cells[key]; ok {
				cell = to.clean(cell)
				some = append(some, &cell)
			} else {
				some = append(some, nil)
			}
		}
		return func() { cells = some }
	})
	return cells, err
}

func (c transferEnv) Accepted(keys []string) (accepted []register.Ballot, err error) {
	for _, key := range keys {
		cell := c.node.disk.written(key)
		accepted = append(accepted, c.node.disk.fences.Vouched(c.node.id, &cell).Accepted)
	}
	return accepted, nil
}

func (c transferEnv) Settle() error { return c.settleDead() }

// settleDead has a quorum decide each write that the node considers dead.
func (f fenceEnv) settleDead() error {
	n := f.node
	for _, key := range slices.Sorted(maps.Keys(n.disk.cells)) {
		cell := n.disk.cells[key]
		if !n.disk.fences.Dead(n.id, &cell.Value) {
			continue
		}
		res, err := f.operation(func(now register.Now, token uint64, timeout time.Duration) { n.shard.Rewrite(now, token, key, timeout) })
		if err != nil || res.Outcome != register.Done {
			return errNotTaken
		}
	}
	return nil
}

func (c transferEnv) Store(cells []transfer.Offer) error {
	n, left, all := c.node, len(cells), true
	settled := c.wait(time.Minute, func(done func()) {
		if left == 0 {
			done()
		}
		for _, o := range cells {
			take := n.shard.Adopt
			if o.Chosen {
				take = n.shard.Learn
				n.sim.stats.Learned++
			}
			n.call(func(now register.Now, token uint64) { take(now, token, c.conf.Epoch, o.Key, o.Cell) }, func(res register.Result) {
				if all = all && res.Outcome == register.Done; res.Outcome == register.Done {
					n.sim.stats.Adopted++
				}
				if left--; left == 0 {
					done()
				}
			})
			if !n.up {
				return // the disk has failed
			}
		}
	})
	if !settled || !all {
		return errNotTaken
	}
	return nil
}

func (c transferEnv) Promise(bound uint64) error {
	if c.over() {
		return errEpochOver
	}
	_, err := c.operation(func(now register.Now, token uint64, _ time.Duration) { c.node.shard.RaiseFloor(now, token, bound) })
	return err
}

func (c transferEnv) Flush() error {
	if !c.wait(time.Minute, c.node.disk.flush) {
		return errNoAnswer
	}
	return nil
}

// Checkpoint records progress, and makes it durable about half of the time.
func (c transferEnv) Checkpoint(p transfer.Progress) {
	c.node.work++
	if c.node.sim.kernel.Chance(0.5) {
		c.node.disk.saveCopyProgress(copyProgress{p, c.conf.Epoch})
	}
}

func (c transferEnv) Blocked(error) {}

func (c transferEnv) Lanes() int { return 1 + int(c.node.sim.seed/8%3) }

func (c transferEnv) Each(n int, do func(i int)) {
	_ = c.fenceEnv.Each(n, func(i int) error {
		do(i)
		return nil
	})
}

func (c transferEnv) Sleep(d time.Duration) error {
	if c.over() {
		return errEpochOver
	}
	return c.fenceEnv.Sleep(d / 4)
}
