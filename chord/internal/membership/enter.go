package membership

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// enterTimeout bounds entering the configurations of one reply.
const enterTimeout = 30 * time.Second

// Enter moves the node through newer configurations, oldest first. The node must already have a ring.
func (r *Reconfigurer) Enter(ctx context.Context, confs []*ring.Configuration) error {
	r.activating.Lock()
	defer r.activating.Unlock()
	return reconfig.Enter(&enterEnv{reconfigurer: r, ctx: ctx}, confs)
}

// enterEnv is the environment in which reconfig.Enter runs.
type enterEnv struct {
	reconfigurer *Reconfigurer
	ctx          context.Context
	next         *core.RingState // the state for the configuration being entered
}

func (e *enterEnv) Current() *ring.Configuration {
	return e.reconfigurer.core.State().Placement.Configuration()
}

func (e *enterEnv) Owns(conf *ring.Configuration) bool {
	_, member := conf.Member(e.reconfigurer.core.ID)
	return e.reconfigurer.core.Store != nil && member
}

func (e *enterEnv) AwaitPurge() error {
	if !barrier.Holds(barrier.Purge) {
		return nil
	}
	select {
	case <-e.reconfigurer.core.State().PurgeDone():
		return nil
	case <-e.ctx.Done():
		return e.ctx.Err()
	case <-e.reconfigurer.core.Context().Done():
		return e.reconfigurer.core.Context().Err()
	}
}

func (e *enterEnv) Install(conf *ring.Configuration) error {
	if e.reconfigurer.core.Store == nil || !barrier.Holds(barrier.EnterDurable) {
		return nil
	}
	if e.reconfigurer.endsMembership(e.Current(), conf) {
		// The survivors of a forced removal depend on no other member.
		if err := e.reconfigurer.core.Store.SetDeparting(!conf.Forced); err != nil {
			return err
		}
	}
	return e.reconfigurer.core.Store.Install(conf)
}

func (e *enterEnv) Reconfigure(conf *ring.Configuration) {
	st := e.reconfigurer.core.State()
	e.next = e.reconfigurer.core.NewState(conf)
	continues := conf.Continues(st.Placement.Configuration())
	if !continues {
		st.Term.End(conf) // before any shard answers under conf
	}
	for _, d := range e.reconfigurer.replica.Drivers() {
		d.ApplyAndWait(func(shard *register.Shard, now register.Now) {
			if shard.Epoch() < conf.Epoch { // otherwise an interrupted attempt has done this already
				shard.Reconfigure(now, e.next.Placement)
			}
			// After an interrupted attempt, the shards may have begun the term in an epoch that the node
			// skips.
			e.next.Term.Epoch = shard.Term()
		})
	}
	if barrier.Holds(barrier.EnterVotes) {
		e.reconfigurer.replica.ReconfigureVotes(conf)
	}
	if continues {
		e.next.Term = st.Term
	}
}

func (e *enterEnv) Flush() error {
	if !barrier.Holds(barrier.EnterFlush) {
		return nil
	}
	return e.reconfigurer.core.Flush(e.ctx)
}

func (e *enterEnv) Entered(conf *ring.Configuration) error {
	r, st, next := e.reconfigurer, e.reconfigurer.core.State(), e.next
	r.core.Mesh.SetLevel(conf.Level) // first, so that no peer is sent a message that it does not support
	r.core.SetState(next)
	r.core.Mesh.SetRing(conf.RingID, conf.Epoch)
	if err := r.core.Gossip.SetRing(conf.RingID, conf.Epoch); err != nil {
		r.core.Fail(err) // the node has entered conf but cannot announce it
		return err
	}
	r.core.Log.Info("entered a new ring configuration", "epoch", conf.Epoch, "joint", conf.Joint(), "members", len(conf.New.Members))
	r.core.Go(func() { r.purge(next) })
	r.onEntered(st, next)
	r.core.Peers.Wake()
	r.watch.Wake()
	return nil
}
