package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

// A node that knows of a ring passes it on to every newcomer, and so keeps them from bootstrapping a second one. If that
// ring was in memory and is lost, they would wait forever. A node that holds none of the ring's data therefore gives it
// up if all members were in memory, none of them answers, and one of these holds:
//
//   - So many members are known to have ended that the others have no quorum of any key.
//   - A seed belongs to another ring. The node then joins that one, and bootstraps none.
//   - Another node has given up the ring.
//
// No timeout is among these, because members that are silent may be serving behind a partition. A member never gives up:
// an operator can still save its keys by a forced removal.

// ErrRingLost is wrapped in the error of a node that has given up its ring.
var ErrRingLost = errors.New("the ring kept its data in memory, and has lost it")

const (
	// lostInterval is how often a node checks whether its ring is lost.
	lostInterval = time.Second
	// giveUpTime is how long a node that has given up only tells others so. They all stop gossiping within that time, so its
	// successor does not hear of the lost ring again.
	giveUpTime = 5 * time.Second
)

// watchForLoss runs until the node stops, or has given up its ring.
func (b *Bootstrapper) watchForLoss() {
	for {
		select {
		case <-tick.Next(lostInterval):
		case <-b.core.Context().Done():
			return
		}
		conf := b.knownConfiguration()
		if conf == nil || conf.Covers(b.alive) {
			continue
		}
		why := b.whyLost(conf)
		if why != "" {
			b.giveUp(why)
			return
		}
	}
}

func (b *Bootstrapper) alive(m ring.Member) bool { return b.core.Alive(m.ID) }

// whyLost returns the reason to give up a ring that has no quorum, or "" if there is none.
func (b *Bootstrapper) whyLost(conf *ring.Configuration) string {
	nodes := b.core.Gossip.Members()
	hasDisk := func(g gossip.Node) bool { _, member := conf.Member(g.ID); return member && !g.Memory }
	if slices.ContainsFunc(nodes, hasDisk) {
		return ""
	}
	otherGaveUp := b.askMissing(conf, b.somePeers()...)
	inMemory := b.MemoryMembers(conf)
	mayHaveData := func(m ring.Member) bool { _, known := inMemory[m.ID]; return !known || b.alive(m) }
	departing := b.core.Store != nil && b.core.Store.Departing()
	if departing || slices.ContainsFunc(conf.All(), mayHaveData) {
		return ""
	}
	seed, inOtherRing := b.seedInOtherRing()
	ahead := func(g gossip.Node) bool { return g.Epoch > conf.Epoch } // A later configuration has other members.
	switch {
	case inOtherRing:
		return fmt.Sprintf("none of its members answers, and the seed %q is in ring %s", seed.Name, seed.RingID)
	case otherGaveUp:
		return "none of its members answers, and another node has given it up"
	case !slices.ContainsFunc(nodes, ahead) && tooManyEnded(conf, inMemory):
		return "most of its members have ended, and the others do not answer"
	}
	return ""
}

// tooManyEnded reports whether the members that may still run are too few for a quorum of any key. Both sides of a ring
// change count, because it may have been finished or aborted.
func tooManyEnded(conf *ring.Configuration, inMemory map[ring.ID]MemoryMember) bool {
	for _, side := range conf.Sides() {
		left := slices.DeleteFunc(slices.Clone(side.Members), func(m ring.Member) bool { return inMemory[m.ID].Ended })
		if len(left) >= ring.Majority(side.Copies()) {
			return false
		}
	}
	return true
}

// followLoss gives up a ring of which the node knows only the ID, if another node has given it up.
func (b *Bootstrapper) followLoss() {
	if b.core.Gossip.Self().RingID != "" && b.acceptor.bound() == nil && b.askMissing(nil, b.somePeers()...) {
		b.giveUp("another node has given it up")
	}
}

// giveUp fails the node with ErrRingLost. It ends gossip first, and keeps the mesh open for the nodes that have just heard
// of the ring from this one.
func (b *Bootstrapper) giveUp(why string) {
	c := b.core
	b.gaveUp.Store(true)
	err := fmt.Errorf("%w (ring %s): %s", ErrRingLost, c.Gossip.Self().RingID, why)
	c.Log.Warn("giving up the ring, so that a new and empty one can start", "because", err)
	_ = c.Gossip.Close() // The node is about to fail for a better reason.
	if core.Sleep(c.Context(), giveUpTime) == nil {
		c.Fail(err)
	}
}
