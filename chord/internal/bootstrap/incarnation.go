package bootstrap

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// announceInterval is how often a member announces its high-water marks to the others.
const announceInterval = 2 * time.Second

// IncarnationRequest is a member's report about itself. Reserved is its store's Progress, or its marks. Self
// identifies its incarnation while it rejoins and when it has been admitted. GossipAddr is set while it
// rejoins.
type IncarnationRequest struct {
	Reserved   uint64
	Returning  bool
	Self       restart.Incarnation
	GossipAddr string
}

// IncarnationReply reports what a member knows about the requester's incarnations: the latest one, whether
// two had that number, and the highest sum of marks that any of them announced. If the requester has not
// been admitted and another of its incarnations still answers, Living is the gossip address of that
// incarnation.
type IncarnationReply struct {
	Last     restart.Incarnation
	Twice    bool
	Reserved uint64
	Living   string
	// Wall is the responder's time in Unix milliseconds.
	Wall int64
	// Time is its ring time, in the same unit. It is 0 until that is set.
	Time int64 `codec:",omitempty"`
}

func (r *IncarnationReply) seen() restart.Seen {
	return restart.Seen{Last: r.Last, Twice: r.Twice, Marks: r.Reserved}
}

// exchangeIncarnations sends req to several members concurrently and returns their replies.
func (b *Bootstrapper) exchangeIncarnations(members []ring.ID, req *IncarnationRequest) map[ring.ID]*IncarnationReply {
	return core.CallEach(b.core.Context(), members, restart.DefaultTimeouts.OpenEarlyAfter, func(ctx context.Context, id ring.ID) (*IncarnationReply, error) {
		return b.exchangeIncarnation(ctx, id, req)
	})
}

// exchangeIncarnation sends req to a member and returns what that member knows about this one. It fails at
// once if the member is not connected.
func (b *Bootstrapper) exchangeIncarnation(ctx context.Context, id ring.ID, req *IncarnationRequest) (*IncarnationReply, error) {
	if !b.core.Mesh.Connected(id.Node()) {
		return nil, fmt.Errorf("not connected")
	}
	var reply IncarnationReply
	if err := b.core.Mesh.Call(ctx, id.Node(), core.CallIncarnation, req, &reply); err != nil {
		return nil, err
	}
	return &reply, nil
}

// onIncarnation reports what this node knows about the sender's incarnations, and records the sender's
// marks. For a rejoining sender it also probes for another live incarnation, which the sender may be unable
// to reach.
func (b *Bootstrapper) onIncarnation(from ring.Node, req *IncarnationRequest) *IncarnationReply {
	reply := b.clockReply()
	admitted := req.Self.Boot > 0 && !req.Returning
	id, known := b.core.Peers.WithIncarnations(from, func(seen *restart.Seen) {
		reply.Last, reply.Twice, reply.Reserved = seen.Last, seen.Twice, seen.Marks
		seen.RecordMarks(req.Reserved)
		if admitted {
			seen.RecordIncarnation(req.Self)
		}
	})
	if !known {
		return reply
	}
	b.core.Peers.SetRejoining(from, req.Returning)
	sender := gossip.Node{ID: id, Boot: req.Self.Boot, Started: req.Self.Started, GossipAddr: req.GossipAddr}
	if admitted {
		b.core.Mesh.MarkPeerAdmitted(sender.ID, sender.Boot)
	}
	if req.Returning {
		if other, answers := b.core.Gossip.OtherIncarnation(&sender); answers {
			reply.Living = other.GossipAddr
		}
	}
	return reply
}

// announceMarks periodically announces this member's marks to the connected members until the node stops.
// From the replies, a process that was paused long enough to lose its connections learns whether the others
// have admitted a later incarnation.
func (b *Bootstrapper) announceMarks(r *restart.Restart) {
	r.AnnounceMarks(markAnnouncer{b}, announceInterval)
}

// CheckSeen stops the node if the marks that a member has seen of it show that it has gone back in time.
func (b *Bootstrapper) CheckSeen(by ring.ID, marks uint64) error {
	if b.core.Store == nil || !b.start.Reverted(by, marks) {
		return nil
	}
	return b.refuseReverted(by)
}

func (b *Bootstrapper) refuseReverted(by ring.ID) error {
	b.core.SetInQuorum(false)
	err := b.opts.NewRestoredError(b.core.NameOf(by.Node()), b.self.Boot, &restart.StaleError{Seen: b.self.Boot, LowerMarks: true})
	b.refuseDataDir(err)
	return err
}

// markAnnouncer is the environment in which restart.Restart.AnnounceMarks runs.
type markAnnouncer struct{ bootstrapper *Bootstrapper }

func (t markAnnouncer) Marks() uint64 { return t.bootstrapper.core.Store.Progress() }

func (t markAnnouncer) Connections() map[ring.ID]any {
	conns := map[ring.ID]any{}
	for id, conn := range t.bootstrapper.core.Mesh.RoutingTable() {
		if conn.Peer().Role == mesh.RoleMember {
			conns[id] = conn
		}
	}
	return conns
}

func (t markAnnouncer) Announce(members []ring.ID, marks uint64) map[ring.ID]restart.Seen {
	answers := map[ring.ID]restart.Seen{}
	for id, seen := range t.bootstrapper.exchangeIncarnations(members, &IncarnationRequest{Reserved: marks}) {
		answers[id] = seen.seen()
	}
	return answers
}

func (t markAnnouncer) Replaced(by ring.ID, boot uint64) {
	if boot <= t.bootstrapper.self.Boot {
		_ = t.bootstrapper.refuseReverted(by) // the node has failed with it
		return
	}
	t.bootstrapper.core.Fail(fmt.Errorf("incarnation %d of member %q has been superseded: while it was unresponsive, %q admitted incarnation %d, "+
		"another process that keeps running", t.bootstrapper.core.Store.Identity().Boot, t.bootstrapper.core.Name, t.bootstrapper.core.NameOf(by.Node()), boot))
}

func (t markAnnouncer) Sleep(d time.Duration) error {
	return core.Sleep(t.bootstrapper.core.Context(), tick.Until(d))
}
