package reconfig

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Transitioner is a node that moves through the configurations of its ring one at a time, in order. It announces
// that it has entered a configuration only once a member that copies from it would find everything. Before
// it moves on, it drops the keys that it does not own.
type Transitioner interface {
	// Current returns the configuration that the node has entered.
	Current() *ring.Configuration
	// Owns reports whether the node owns any keys in a configuration.
	Owns(*ring.Configuration) bool
	// AwaitPurge waits until the node has dropped all keys that it does not own in the current configuration.
	AwaitPurge() error
	// Install makes a configuration durable.
	Install(*ring.Configuration) error
	// Reconfigure moves all shards to a configuration, which must be durable.
	Reconfigure(*ring.Configuration)
	// Flush waits until everything that the node has accepted is durable.
	Flush() error
	// Entered makes a configuration the current one, and announces that to the other nodes.
	Entered(*ring.Configuration) error
}

// ErrDiverged means that another operator, or a quorum, has decided on a different configuration for the same
// epoch. Forcing a removal on top of that configuration reunites the ring.
var ErrDiverged = errors.New("two operators, or an operator and a quorum, made conflicting decisions; run remove -force again at a member that has the other configuration (on its machine, with -data-dir)")

// ErrGap means that configurations between the node's current one and the offered ones are unavailable.
var ErrGap = errors.New("intermediate configurations are missing")

// Enter moves a node through newer configurations, oldest first, and skips those that it already has. Calls
// for the same node must not overlap.
func Enter(e Transitioner, confs []*ring.Configuration) error {
	for _, conf := range confs {
		have := e.Current()
		switch {
		case conf.RingID != have.RingID:
			return fmt.Errorf("received a configuration of ring %s, but this node is in ring %s", conf.RingID, have.RingID)
		case conf.Epoch == have.Epoch && conf.Forced != have.Forced, conf.Epoch == have.Epoch && conf.Forced && !bytes.Equal(conf.Encode(), have.Encode()):
			return fmt.Errorf("received a different configuration for this node's epoch %d: %w", conf.Epoch, ErrDiverged)
		case conf.Epoch <= have.Epoch:
			continue
		case conf.Epoch != have.Epoch+1 && e.Owns(have): // a node without keys may skip epochs, because it has no stale data
			return fmt.Errorf("epoch %d after %d: %w", conf.Epoch, have.Epoch, ErrGap)
		}
		if err := enter(e, conf); err != nil {
			return fmt.Errorf("enter epoch %d: %w", conf.Epoch, err)
		}
	}
	return nil
}

// enter moves a node to the next configuration.
func enter(e Transitioner, conf *ring.Configuration) error {
	// Keys that the node did not own in the previous configuration must be gone before it can own them
	// again. They may have been deleted, and their tombstones collected, in the meantime.
	if err := e.AwaitPurge(); err != nil {
		return err
	}
	if err := e.Install(conf); err != nil {
		return err
	}
	e.Reconfigure(conf)
	if holds(ruleFlush) {
		if err := e.Flush(); err != nil {
			return err
		}
	}
	return e.Entered(conf)
}

// CellStore is a node that stores cells.
type CellStore interface {
	// Keys returns a page of the keys after a key for which the node has cells, and the last key that it
	// scanned.
	Keys(after string) (keys []string, last string, more bool, err error)
	// Drop calls register.Shard.Drop, and waits for its result.
	Drop(keys []string) error
}

// Purge drops the cells that a member does not own in a configuration, and returns their number. In a joint
// configuration, a member still owns everything that it owned before. A member that was removed by force
// owns nothing. In a clearing configuration, Purge also clears the cells that the member owns.
func Purge(h CellStore, p *ring.Placement, self ring.ID) (dropped int, err error) {
	conf := p.Configuration()
	_, member := conf.Member(self)
	if member && !conf.Clearing() && (conf.Joint() || p.OwnsAll(self.Node())) || !holds(rulePurge) {
		return 0, nil
	}
	for after, more := "", true; more; {
		var keys, foreign []string
		if keys, after, more, err = h.Keys(after); err != nil {
			return dropped, err
		}
		for _, key := range keys {
			if !p.Owns(self, key) {
				foreign = append(foreign, key)
			}
		}
		if !conf.Clearing() {
			keys = foreign
		}
		if len(keys) == 0 {
			continue
		}
		if err := h.Drop(keys); err != nil {
			return dropped, err
		}
		dropped += len(foreign)
	}
	return dropped, nil
}
