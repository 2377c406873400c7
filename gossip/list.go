package gossip

import (
	"sync/atomic"

	"github.com/hashicorp/memberlist"
)

// list is the memberlist of this node at one advertised address. Successive lists share the transport.
type list struct {
	*memberlist.Memberlist
	g *Gossip
	// retired is set once another list has replaced this one. Its timers may still fire, and are ignored.
	retired atomic.Bool
}

// startList starts a memberlist with the given name and advertised address, and stops the previous one.
func (g *Gossip) startList(name string, advertise hostPort) (err error) {
	next := &list{g: g}
	m := *g.profile.list
	m.Name, m.AdvertiseAddr, m.AdvertisePort = name, advertise.ip.String(), advertise.port
	m.Events, m.Transport = next, sharedTransport{g.sender, &next.retired}
	if next.Memberlist, err = memberlist.Create(&m); err != nil {
		return err
	}
	if old := g.list.Swap(next); old != nil {
		old.retired.Store(true)
		_ = old.Shutdown() // only closing the transport could fail, and it stays open
	}
	return nil
}

// NotifyJoin implements memberlist.EventDelegate.
func (l *list) NotifyJoin(p *memberlist.Node) { l.NotifyUpdate(p) }

// NotifyUpdate implements memberlist.EventDelegate.
func (l *list) NotifyUpdate(p *memberlist.Node) {
	if !l.retired.Load() {
		l.g.updateNode(p)
	}
}

// NotifyLeave implements memberlist.EventDelegate.
func (l *list) NotifyLeave(p *memberlist.Node) {
	if n, err := decodePeer(p); err == nil && !l.retired.Load() {
		l.g.markDead(&n)
	}
}

// sharedTransport keeps a retired list from closing the transport of its successor.
type sharedTransport struct {
	memberlist.NodeAwareTransport
	retired *atomic.Bool
}

// Shutdown implements memberlist.Transport.
func (t sharedTransport) Shutdown() error {
	if t.retired.Load() {
		return nil
	}
	return t.NodeAwareTransport.Shutdown()
}
