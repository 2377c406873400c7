package health

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Locate returns the owners of a key and the state of each owner's copy. See ringadmin.Admin.
func (mon *Monitor) Locate(ctx context.Context, key string) (*ringadmin.Location, error) {
	if err := mon.core.Limits.CheckKey(key); err != nil {
		return nil, err
	}
	st, err := mon.core.WaitReady(ctx, key)
	if err != nil {
		return nil, err
	}
	loc := &ringadmin.Location{Key: key}
	for _, p := range ring.Hashes(key) {
		loc.Points = append(loc.Points, p.Hex())
	}
	owners := st.Placement.Owners(key)
	current := len(owners)
	g := st.Placement.Group(key)
	for _, m := range st.Placement.Configuration().All() {
		if g.Index(m.ID.Node()) >= 0 && !slices.ContainsFunc(owners[:current], func(o ring.Member) bool { return o.ID == m.ID }) {
			owners = append(owners, m)
		}
	}
	copies := make([]ringadmin.OwnerCopy, len(owners))
	states := mon.gossipStates()
	var wg sync.WaitGroup
	for i, m := range owners {
		wg.Go(func() { copies[i] = mon.inspect(ctx, key, m, states.of(m.ID)) })
	}
	wg.Wait()
	loc.Owners, loc.Former = copies[:current:current], copies[current:]
	return loc, nil
}

// inspect asks one owner for the state of its copy of key.
func (mon *Monitor) inspect(ctx context.Context, key string, m ring.Member, state string) ringadmin.OwnerCopy {
	ctx, cancel := context.WithTimeout(ctx, core.InspectTimeout)
	defer cancel()
	c := ringadmin.OwnerCopy{Name: m.Name, ID: m.ID.String(), Zone: m.Zone, State: state}
	reply := &InspectReply{}
	var err error
	if m.ID == mon.core.ID {
		reply, err = mon.onInspect(ctx, key)
	} else {
		err = mon.core.Mesh.Call(ctx, m.ID.Node(), core.CallInspect, key, reply)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		c.Error = "request timed out"
	case err != nil:
		c.Error = err.Error()
	default:
		c.Ballot, c.Index, c.Live = reply.Ballot, reply.Index, reply.Live
	}
	return c
}

// InspectReply describes an owner's copy of a key.
type InspectReply struct {
	Ballot string
	Index  uint64
	Live   bool
}

func (mon *Monitor) onInspect(ctx context.Context, key string) (*InspectReply, error) {
	st := mon.core.State()
	if st == nil || !st.Member {
		return nil, &mesh.RemoteError{Code: core.CodeNotReady, Message: "node owns no keys"}
	}
	cell, _, err := mon.core.Store.Load(key)
	if err == nil {
		err = mon.core.AwaitDurable(ctx)
	}
	if err != nil {
		return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
	}
	return &InspectReply{Ballot: cell.Accepted.String(), Index: cell.Value.Index(), Live: cell.Value.Live}, nil
}
