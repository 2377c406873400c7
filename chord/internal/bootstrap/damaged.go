package bootstrap

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// A member whose store is damaged may not even know its ring. A client stands in for it, which serves nothing and
// only finds out whether the ring can do without that store. A stand-in does not answer for its member, so two
// damaged members never count on each other. As long as the ring needs the store, the stand-in tries it again, because
// the cause of the failure may have passed.

const (
	// coverInterval is how often a stand-in asks the members.
	coverInterval = time.Second
	// storeRetry is how often it tries the store.
	storeRetry = 5 * time.Second
)

// ErrStoreOpens is the error of a stand-in that has stopped so that its member can start again.
var ErrStoreOpens = errors.New("the store opens again, so the member restarts with it")

const damageRemedy = "The data directory is left as it is; do not empty it. Start the other members. If too few of them are intact, " +
	"stop all members, write a snapshot from their directories with chord-plugin salvage, and restore it into a new ring"

var errNoMembers = errors.New("no other member is reachable")

// awaitCover stops the stand-in as a removed node once the other members cover the ring. It fails the stand-in if
// the store can be opened again, or if there seem to be no others.
func (b *Bootstrapper) awaitCover() {
	c := b.core
	nextTry := storeRetry
	for logged := ""; ; {
		conf, err := b.checkCover()
		if err == nil {
			b.recallName(conf)
			c.Gossip.Leave(time.Second) // the new member needs the name
			c.FailRemoved("its store is damaged and will be set aside, since the other members have a quorum of every key")
			return
		}
		if c.Uptime() >= nextTry {
			if b.storeOpens() {
				c.Gossip.Leave(time.Second)
				c.Fail(ErrStoreOpens)
				return
			}
			nextTry = c.Uptime() + storeRetry
		}
		alone := err == errNoMembers && len(b.opts.Seeds) == 0 && c.Gossip.Self().RingID == ""
		err = fmt.Errorf("%w. The member cannot start over by itself, because %w. %s", b.opts.Damage, err, damageRemedy)
		if alone && c.Uptime() > c.Gossip.RejoinWindow() {
			c.Fail(err)
			return
		}
		c.SetReason(err.Error())
		if err.Error() != logged && c.Uptime() > SeedGrace {
			logged = err.Error()
			c.Log.Error("refusing to serve", "because", logged)
		}
		if core.Sleep(c.Context(), coverInterval) != nil {
			return
		}
	}
}

// recallName looks up the name of a member that relies on its store for it. Under another name, the new member
// would join beside its dead predecessor instead of replacing it.
func (b *Bootstrapper) recallName(conf *ring.Configuration) {
	if !b.opts.PreferStoredName {
		return
	}
	node := store.NodeOf(b.core.FS, b.core.DataDir)
	m, found := conf.Member(ring.NodeID(node))
	if !found {
		return
	}
	// The directory may be a copy of a running member's. Gossip alone can take a stopped one for alive.
	answers := core.CallEach(b.core.Context(), []ring.ID{m.ID}, core.MemberTimeout, b.core.Peers.AskDamaged)
	if len(answers) == 0 {
		b.recalledName = m.Name
	}
}

// SuccessorName returns the name for the node that replaces this one, which must have stopped.
func (b *Bootstrapper) SuccessorName() string { return cmp.Or(b.recalledName, b.core.Name) }

// storeOpens reports whether the member's store opens and closes without an error.
func (b *Bootstrapper) storeOpens() bool {
	s, err := store.Open(store.Options{Dir: b.core.DataDir, FS: b.core.FS, Restored: b.opts.RestoredDisks})
	return err == nil && s.Close() == nil
}

// dispensable reports whether the ring can do without this member's store. Until then, one that cannot be repaired
// keeps serving.
func (b *Bootstrapper) dispensable() bool {
	_, err := b.checkCover()
	return err == nil
}

// checkCover returns the ring's configuration if other members that are admitted and intact answer now, and include
// a quorum of every key.
func (b *Bootstrapper) checkCover() (*ring.Configuration, error) {
	c := b.core
	nodes := slices.DeleteFunc(c.Gossip.Members(), func(g gossip.Node) bool {
		return g.ID == c.ID || g.Role != gossip.RoleMember || g.Epoch == 0
	})
	var ids []ring.ID
	for _, g := range nodes {
		if g.State == gossip.Alive || g.State == gossip.Suspect {
			ids = append(ids, g.ID)
		}
	}
	damaged := core.CallEach(c.Context(), ids, core.MemberTimeout, c.Peers.AskDamaged)
	if nodes = slices.DeleteFunc(nodes, func(g gossip.Node) bool { _, answered := damaged[g.ID]; return !answered }); len(nodes) == 0 {
		return nil, errNoMembers
	}
	intact := map[ring.ID]bool{}
	for _, g := range nodes {
		if g.Name == c.Name {
			return nil, fmt.Errorf("a member of its name is running at %s", g.GossipAddr)
		}
		intact[g.ID] = !g.Returning && !damaged[g.ID]
	}
	newest := slices.MaxFunc(nodes, func(x, y gossip.Node) int { return cmp.Compare(x.Epoch, y.Epoch) })
	conf, err := b.membership.FetchConfiguration(newest.ID.Node())
	if err != nil {
		return nil, fmt.Errorf("%q has not sent the ring's configuration: %w", newest.Name, err)
	}
	if conf.Covers(func(m ring.Member) bool { return intact[m.ID] }) {
		return conf, nil
	}
	var missing []string
	for _, m := range conf.All() {
		if !intact[m.ID] {
			missing = append(missing, m.Name)
		}
	}
	slices.Sort(missing)
	return nil, fmt.Errorf("some keys have no quorum without %s", strings.Join(missing, ", "))
}
