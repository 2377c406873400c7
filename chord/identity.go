package chord

import (
	"crypto/rand"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/chord/store"
)

// identify opens the store, which says who a member is; a client is somebody new
// at each start.
func (n *Node) identify() (boot uint64, conf *ring.Configuration, err error) {
	if n.cfg.Role == RoleClient {
		var identity [32]byte
		rand.Read(identity[:])
		n.id = ring.NodeID(identity[:])
		n.vote = &vote{}
		return 0, nil, nil
	}
	if err := n.openStore(); err != nil {
		return 0, nil, err
	}
	who := n.store.Identity()
	n.id = ring.NodeID(who.Node)
	if n.vote, err = loadVote(n.store); err != nil {
		return 0, nil, err
	}
	conf, ok := n.store.Configuration()
	if !ok {
		return who.Boot, nil, nil
	}
	if err := n.checkReplicas(conf); err != nil {
		return 0, nil, err
	}
	if m, ok := conf.Member(n.id); ok {
		if t := n.cfg.Tokens; t != 0 && t != m.Tokens {
			return 0, nil, fmt.Errorf("tokens: it is %d here, and the ring has %d for %q; leave it out, or set it to %d", t, m.Tokens, m.Name, m.Tokens)
		}
		if n.cfg.Name != m.Name {
			return 0, nil, fmt.Errorf("name: it is %q here, and the data directory %s belongs to %q of ring %s; start it under that name", n.cfg.Name, n.cfg.DataDir, m.Name, conf.RingID)
		}
	}
	return who.Boot, conf, nil
}

// openStore opens the data directory. One of a member that left the ring, or was
// removed, and did not come to empty it, is emptied: no identity returns.
func (n *Node) openStore() (err error) {
	opts := store.Options{Dir: n.cfg.DataDir, Memory: n.cfg.Memory, Logger: n.log.Named("store"), Metrics: n.cfg.Metrics, OnFail: n.fail}
	if n.cfg.storeOptions != nil {
		n.cfg.storeOptions(&opts)
	}
	if n.store, err = store.Open(opts); err != nil {
		return err
	}
	was, err := wasMember(n.store)
	if err != nil || !was {
		return err
	}
	n.log.Info("the member of this data directory is no longer in the ring; it starts anew with a new identity", "dir", n.cfg.DataDir)
	if err := n.store.Close(); err != nil {
		return err
	}
	if err := store.Discard(n.cfg.DataDir); err != nil {
		return err
	}
	n.store, err = store.Open(opts)
	return err
}

// wasMember reports whether the node of a store owned keys by a final
// configuration, and does not by the newest.
func wasMember(s *store.Store) (bool, error) {
	id := ring.NodeID(s.Identity().Node)
	newest, ok := s.Configuration()
	if !ok {
		return false, nil
	}
	if _, member := newest.Member(id); member {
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

// checkReplicas refuses a flag that contradicts the ring.
func (n *Node) checkReplicas(conf *ring.Configuration) error {
	if r := n.cfg.Replicas; r != 0 && r != conf.New.Replicas {
		return fmt.Errorf("replicas: it is %d here, and ring %s has %d; leave it out, or set it to %d", r, conf.RingID, conf.New.Replicas, conf.New.Replicas)
	}
	return nil
}
