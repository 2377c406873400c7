package repair

import (
	"context"
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// RaiseRingFloor makes a quorum of every key's owners promise all ballots up to bound. Their successors take that promise
// over, so every write that begins afterward gets a higher modify index.
func (r *Repairer) RaiseRingFloor(ctx context.Context, bound uint64) error {
	st := r.core.State()
	conf := st.Placement.Configuration()
	if conf.Joint() { // A member would need a round of its own for each key that it has yet to copy.
		return errors.New("a ring change is in progress")
	}
	poll := core.NewPoll(r.core, st, "")
	poll.Timeout = max(poll.Timeout, core.TimeLeft(ctx))
	_, err := core.Gather(ctx, &poll, poll.Members, poll.Covering(), func(ctx context.Context, m ring.Node) (*struct{}, error) {
		return core.Call(ctx, r.core, m, core.CallFloor, &FloorRequest{Epoch: conf.Epoch, Bound: bound}, r.onFloor)
	})
	return err
}
