package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// A member that was once started without seeds has bootstrapped a ring of its own. If it is restarted with
// seeds and simply continues, no other node sees its writes. It therefore first checks whether its seeds
// belong to another ring. If they do, a member without data joins that ring, and a member with data serves
// nothing until an operator intervenes.

// aloneWithSeeds reports whether this node is the only member of conf and has seeds.
func (o *Options) aloneWithSeeds(self ring.ID, conf *ring.Configuration) bool {
	return !conf.Joint() && len(conf.New.Members) == 1 && conf.New.Has(self) && len(o.Seeds) > 0
}

// dataPageSize is how many cells holdsData scans at a time.
const dataPageSize = 4096

// holdsData reports whether the store has any live host keys or ring records.
func holdsData(ctx context.Context, s *store.Store) (bool, error) {
	for _, prefix := range []string{"", core.AccessPrefix} {
		for after, more := "", true; more; {
			page, err := s.Scan(ctx, store.ScanOptions{Prefix: prefix, After: after, Limit: dataPageSize})
			if errors.Is(err, register.ErrUnreadable) {
				return true, nil
			}
			if err != nil {
				return false, err
			}
			for i := range page.Cells {
				if c := &page.Cells[i]; c.Cell.Value.Live {
					return true, nil
				}
				after = page.Cells[i].Key
			}
			more = page.More
		}
	}
	return false, nil
}

// seedInOtherRing returns a seed that belongs to another ring, if gossip has met one.
func (b *Bootstrapper) seedInOtherRing() (gossip.ForeignNode, bool) {
	for _, s := range b.core.Gossip.ForeignNodes() {
		if s.Seed {
			return s, true
		}
	}
	return gossip.ForeignNode{}, false
}

// mayStayAlone reports whether a member that is alone in its ring may continue with that ring. yields means
// that it holds no data. Before it returns false, it either fails the node or blocks until the node stops.
func (b *Bootstrapper) mayStayAlone(conf *ring.Configuration, yields bool) bool {
	other, met := b.seedInOtherRing()
	switch {
	case !met, yields && other.Yields && conf.RingID < other.RingID: // if both would yield, only the ring with the higher ID does
		return true
	case yields:
		b.core.FailRemoved(fmt.Sprintf("it was alone in ring %s, which holds no data, and its seeds are in ring %s", conf.RingID, other.RingID))
		return false
	}
	reason := fmt.Sprintf("this member is alone in ring %s, which holds keys, and its seeds are in ring %s (%q at %s). Rings never merge. "+
		"To keep using this ring, start the member without seeds. To join the other ring, start it without seeds, export the keys, empty %s, start it with the seeds, and import the keys",
		conf.RingID, other.RingID, other.Name, other.GossipAddr, b.core.DataDir)
	b.core.Log.Error("refusing to serve", "because", reason)
	b.core.SetReason(reason)
	<-b.core.Context().Done()
	return false
}
