// Package standbyread carries the reads of standby servers between two nodes, which it finds by their names. It does not
// look into them; see extension.StandbyRelay.
package standbyread

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// An Answer holds the function that answers the reads which arrive. It can outlive a node.
type Answer = atomic.Pointer[func(context.Context, *extension.StandbyRead) *extension.StandbyReply]

// A Relay sends and answers reads. It is safe for concurrent use.
type Relay struct {
	core   *core.Core
	answer *Answer
	// asked is the last result of find, or nil.
	asked atomic.Pointer[namedNode]
}

type namedNode struct {
	name string
	id   ring.ID
}

// New returns the Relay of a node.
func New(c *core.Core, answer *Answer) *Relay { return &Relay{core: c, answer: answer} }

// RegisterHandlers registers the RPC handler.
func (r *Relay) RegisterHandlers() { core.HandleCall(r.core, core.CallStandbyRead, r.handle) }

func (r *Relay) handle(ctx context.Context, read *extension.StandbyRead) (*extension.StandbyReply, error) {
	answer := r.answer.Load()
	if answer == nil {
		return nil, core.Refused(errors.New("this node serves no socket"))
	}
	return (*answer)(ctx, read), nil
}

// Ask is extension.StandbyRelay.AskAgent.
func (r *Relay) Ask(ctx context.Context, name string, read *extension.StandbyRead) (*extension.StandbyReply, error) {
	node, err := r.find(name)
	if err != nil {
		return nil, err
	}
	reply, err := core.Call(ctx, r.core, node.id.Node(), core.CallStandbyRead, read, r.handle)
	if err == nil {
		return reply, nil
	}
	if !errors.Is(err, context.Canceled) {
		r.asked.CompareAndSwap(node, nil) // The next call tries another route, or finds a new node of that name.
	}
	if remote, ok := errors.AsType[*mesh.RemoteError](err); ok && remote.Code == mesh.CodeNoHandler {
		return nil, extension.ErrAnswersNoStandbys
	}
	return nil, err
}

// find returns the running node with a name, and makes sure that the mesh has a route to it.
func (r *Relay) find(name string) (*namedNode, error) {
	if last := r.asked.Load(); last != nil && last.name == name {
		return last, nil
	}
	for _, g := range r.core.Gossip.Members() {
		if g.Name != name || g.State == gossip.Dead || g.State == gossip.Left {
			continue
		}
		if g.Role == gossip.RoleClient && g.ID != r.core.ID {
			r.core.Mesh.Seek(g.ID)
		}
		found := &namedNode{name, g.ID}
		r.asked.Store(found)
		return found, nil
	}
	return nil, fmt.Errorf("gossip knows of no running node named %q", name)
}
