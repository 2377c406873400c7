package ringsim

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// follow implements the command "follow", which runs reconfig.Enter on one node.
func (s *Script) follow(a *scriptNode) {
	var confs []*ring.Configuration
	for _, p := range s.chain[a.entered+1:] {
		confs = append(confs, p.Configuration())
	}
	if err := reconfig.Enter(scriptEnterEnv{s, a}, confs); err != nil {
		s.printf("%s: %v", a.name, err)
	}
}

// A script cannot advance while a procedure waits, so the procedure fails with the reason for the wait.
var (
	errStalled    = errors.New("its disk stalls")
	errNotEntered = errors.New("it has not entered the epoch")
)

// scriptEnterEnv is the environment of reconfig.Enter and reconfig.Purge in a script.
type scriptEnterEnv struct {
	script *Script
	node   *scriptNode
}

func (e scriptEnterEnv) Current() *ring.Configuration {
	return e.script.chain[e.node.entered].Configuration()
}

func (e scriptEnterEnv) Owns(conf *ring.Configuration) bool {
	_, member := conf.Member(e.node.full)
	return e.node.member && member
}

func (e scriptEnterEnv) AwaitPurge() error { return nil }

func (e scriptEnterEnv) Install(*ring.Configuration) error { return nil }

func (e scriptEnterEnv) Reconfigure(conf *ring.Configuration) {
	if e.node.shard.Epoch() == conf.Epoch {
		return
	}
	e.node.epoch = slices.IndexFunc(e.script.chain, func(p *ring.Placement) bool { return p.Configuration() == conf })
	e.script.input(e.node, func(a *scriptNode, now register.Now) { a.shard.Reconfigure(now, e.script.chain[a.epoch]) })
}

func (e scriptEnterEnv) Flush() error {
	if len(e.node.queue) > 0 {
		return errStalled
	}
	return nil
}

func (e scriptEnterEnv) Entered(*ring.Configuration) error {
	e.node.entered = e.node.epoch
	_, err := reconfig.Purge(e, e.script.chain[e.node.entered], e.node.full)
	return err
}

func (e scriptEnterEnv) Keys(after string) (keys []string, last string, more bool, err error) {
	return slices.Sorted(maps.Keys(e.node.cells)), "", false, nil
}

func (e scriptEnterEnv) Drop(keys []string) error {
	e.script.input(e.node, func(a *scriptNode, now register.Now) { a.shard.Drop(now, 0, keys) })
	return nil
}

// copyAll implements the command "copy". It runs transfer.Copy on one node, unless the node has already
// finished copying in its configuration.
func (s *Script) copyAll(a *scriptNode, token uint64) {
	if a.copied == a.entered {
		return
	}
	if err := transfer.Copy(&scriptTransferEnv{scriptGCEnv{s, a, token}, nil}, s.chain[a.entered], a.id, transfer.Progress{}); err != nil {
		s.printf("%s waits: %v", a.name, err)
		return
	}
	a.copied = a.entered
}

// scriptTransferEnv is the environment of transfer.Copy in a script.
type scriptTransferEnv struct {
	scriptGCEnv
	held error
}

// request runs do on a member, provided that it has entered the epoch.
func (c *scriptTransferEnv) request(member ring.Node, do func(a *scriptNode)) error {
	if a := c.script.byID[member]; a.entered != c.caller.entered {
		return errNotEntered
	}
	return c.at(member, func(a *scriptNode, _ register.Now) { do(a) })
}

func (c *scriptTransferEnv) Handshake(member ring.Node) (bound, keys uint64, err error) {
	err = c.request(member, func(a *scriptNode) { bound = a.shard.Bound() })
	return bound, 0, err
}

func (c *scriptTransferEnv) Page(member ring.Node, after string, _ time.Duration) (page transfer.Page, err error) {
	err = c.request(member, func(a *scriptNode) {
		for _, key := range slices.Sorted(maps.Keys(a.cells)) {
			if key > after && c.script.chain[c.caller.entered].OwnsNew(c.caller.full, key) {
				page.Next = key
				page.Notes = append(page.Notes, transfer.Note{Key: key, Accepted: a.cells[key].Accepted})
			}
		}
	})
	return page, err
}

func (c *scriptTransferEnv) Cells(member ring.Node, keys []string) (cells []*register.Cell, err error) {
	err = c.request(member, func(a *scriptNode) {
		for _, key := range keys {
			cell := a.cells[key]
			cells = append(cells, &cell)
		}
	})
	return cells, err
}

func (c *scriptTransferEnv) Accepted(keys []string) (accepted []register.Ballot, err error) {
	for _, key := range keys {
		accepted = append(accepted, c.caller.cells[key].Accepted)
	}
	return accepted, nil
}

func (c *scriptTransferEnv) Store(cells []transfer.Offer) error {
	for _, o := range cells {
		delete(c.caller.results, c.token)
		c.script.input(c.caller, func(a *scriptNode, now register.Now) {
			take := a.shard.Adopt
			if o.Chosen {
				take = a.shard.Learn
			}
			take(now, c.token, a.shard.Epoch(), o.Key, o.Cell)
		})
		if outcome, ended := c.caller.results[c.token]; !ended || outcome != register.Done {
			return errNotTaken
		}
	}
	return nil
}

func (c *scriptTransferEnv) Promise(bound uint64) error {
	c.script.input(c.caller, func(a *scriptNode, now register.Now) { a.shard.RaiseFloor(now, c.token, bound) })
	return nil
}

// Settle does nothing, because no script combines fences with ring changes.
func (c *scriptTransferEnv) Settle() error { return nil }

func (c *scriptTransferEnv) Flush() error { return scriptEnterEnv{c.script, c.caller}.Flush() }

func (c *scriptTransferEnv) Checkpoint(transfer.Progress) {}

func (c *scriptTransferEnv) Blocked(err error) { c.held = err }

func (c *scriptTransferEnv) Lanes() int { return 1 }

func (c *scriptTransferEnv) Each(n int, do func(i int)) {
	for i := range n {
		do(i)
	}
}

func (c *scriptTransferEnv) Sleep(time.Duration) error { return c.held }
