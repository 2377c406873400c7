package bootstrap

import (
	"crypto/rand"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Identity is what a starting node knows about itself before it contacts other nodes.
type Identity struct {
	// Boot counts the starts of a member's data directory. It is 0 for a client.
	Boot uint64
	// Configuration is the newest configuration in the data directory, or nil.
	Configuration *ring.Configuration
	// Rejoins is set if the member's peers must confirm that its data directory is not stale.
	Rejoins bool
	// Yields is set if the member is alone in a ring without data, and would abandon that ring to join the
	// ring of its seeds.
	Yields bool

	opts     Options
	acceptor *acceptor
	// retired is the path of the marker file that keeps the node from bootstrapping a ring, or empty.
	retired string
}

// Expect returns how many members this node bootstraps a ring with, or 0 if it never does.
func (i *Identity) Expect() int { return i.opts.Expect }

// FormerMember reports whether the data directory has been in a ring that it can no longer name.
func (i *Identity) FormerMember() bool { return i.retired != "" || i.opts.Damage != nil }

// Identify sets the core's ID and, for a member, opens its store. A member's ID comes from the store.
// A client gets a new ID at each start.
func Identify(c *core.Core, opts Options) (_ *Identity, err error) {
	self := &Identity{opts: opts, acceptor: &acceptor{}}
	if c.Role == mesh.RoleClient {
		var random [32]byte
		rand.Read(random[:])
		c.ID = ring.NodeID(random[:])
		return self, c.Clock.CheckWall()
	}
	if err := openStore(c, opts.RestoredDisks); err != nil {
		return nil, err
	}
	if err := c.Clock.Resume(highestMark(c)); err != nil {
		return nil, err
	}
	c.Peers.LoadSeen()
	stored := c.Store.Identity()
	c.ID, self.Boot = ring.NodeID(stored.Node), stored.Boot
	if self.acceptor, err = loadAcceptor(c.Store); err != nil {
		return nil, err
	}
	conf, ok := c.Store.Configuration()
	if !ok {
		// The ring that a former member has left still holds the data, but the member's settings may
		// still tell it to bootstrap. Its host would then find an empty storage.
		if marker := c.Store.RetiredMarker(); marker != "" && opts.Expect > 0 {
			self.retired, self.opts.Expect = marker, 0
		}
		return self, nil
	}
	if err := opts.checkReplicas(conf); err != nil {
		return nil, err
	}
	self.Configuration = conf
	if m, ok := conf.Member(c.ID); ok {
		if t := opts.Tokens; t != 0 && t != m.Tokens {
			return nil, fmt.Errorf("tokens: set to %d, but the ring has %d for %q; omit it, or set it to %d", t, m.Tokens, m.Name, m.Tokens)
		}
		if c.Name != m.Name && opts.PreferStoredName {
			c.Log.Info("keeping the member's name from the data directory", "name", m.Name, "instead_of", c.Name)
			c.Name = m.Name
		}
		if c.Name != m.Name {
			return nil, fmt.Errorf("name: set to %q, but the data directory %s belongs to %q of ring %s; start the node under that name", c.Name, c.DataDir, m.Name, conf.RingID)
		}
		self.Rejoins = self.Boot > 1 && (len(conf.New.Members) > 1 || len(opts.Seeds) > 0)
	}
	if self.Rejoins && opts.aloneWithSeeds(c.ID, conf) {
		holds, err := holdsData(c.Context(), c.Store)
		if err != nil {
			return nil, err
		}
		self.Yields = !holds
	}
	return self, nil
}

// openStore opens the data directory. If it belongs to a member that left the ring or was removed, and that
// stopped before it could empty the directory, openStore empties it: an identity is never reused.
func openStore(c *core.Core, restored string) (err error) {
	opts := store.Options{Dir: c.DataDir, Memory: c.Memory, FreeMemory: c.FreeMemory, Restored: restored, Logger: c.Log.Named("store"), Metrics: c.Metrics, OnFail: c.Fail}
	if !c.Memory {
		opts.FS = c.FS
	}
	if c.Store, err = store.Open(opts); err != nil {
		return err
	}
	former, err := isFormerMember(c.Store)
	if err != nil || !former {
		return err
	}
	c.Log.Info("the member that owned this data directory is no longer in the ring; starting with a new identity", "dir", c.DataDir)
	if err := c.Store.Close(); err != nil {
		return err
	}
	if err := store.RetireOn(c.FS, c.DataDir); err != nil {
		return err
	}
	c.Store, err = store.Open(opts)
	return err
}

// isFormerMember reports whether the store's node was a member in some final configuration but is not in
// the newest configuration, and the ring no longer needs it.
func isFormerMember(s *store.Store) (bool, error) {
	id := ring.NodeID(s.Identity().Node)
	newest, ok := s.Configuration()
	if !ok {
		return false, nil
	}
	if _, member := newest.Member(id); member || s.Departing() {
		return false, nil
	}
	confs, err := s.Chain(0, store.MaxChain)
	for _, c := range confs {
		if c.New.Has(id) && !c.Joint() {
			return true, err
		}
	}
	return false, err
}

// checkReplicas rejects a replicas setting that contradicts the ring's.
func (o *Options) checkReplicas(conf *ring.Configuration) error {
	if r := o.Replicas; r != 0 && r != conf.New.Replicas {
		return fmt.Errorf("replicas: set to %d, but ring %s has %d; omit it, or set it to %d", r, conf.RingID, conf.New.Replicas, conf.New.Replicas)
	}
	return nil
}
