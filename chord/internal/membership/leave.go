package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// propagationTimeout bounds the wait for other members to learn of a new configuration.
const propagationTimeout = 5 * time.Second

// Leave removes this member from the ring, and returns once the others have copied its keys and can do
// without it. See ringadmin.Admin.
func (r *Reconfigurer) Leave(ctx context.Context) error {
	if _, err := r.core.WaitReady(ctx, ""); err != nil {
		return err
	}
	if r.core.Store == nil {
		return backend.Errorf(backend.Invalid, "", "a client owns no keys to hand over; stop it instead")
	}
	for r.awaitOtherMember(ctx) {
		r.driver.Leave()
		r.wake()
		r.core.Log.Info("leaving the ring")
		var isLast bool
		err := r.awaitConfig(ctx, func(conf *ring.Configuration) bool {
			isLast = r.isOnlyMember(conf)
			_, in := conf.Member(r.core.ID)
			return isLast || !in && !conf.Joint() && !r.Departing()
		})
		if err != nil {
			return r.changeWaitError(err, "this member will continue to leave as soon as it can")
		}
		if !isLast {
			r.core.Log.Info("member has left the ring")
			return nil
		}
		r.driver.CancelLeave()
	}
	return backend.Errorf(backend.Invalid, "", "this is the only member of the ring, so no other member can take its keys. Stop it instead; it keeps its data")
}

// isOnlyMember reports whether all other members have handed their keys over to this one.
func (r *Reconfigurer) isOnlyMember(conf *ring.Configuration) bool {
	return !conf.Joint() && len(conf.New.Members) == 1 && conf.New.Has(r.core.ID)
}

// awaitOtherMember reports whether the ring has a member that could take this one's keys. If not, the caller may be about to
// stop this node. Joiners would lose their ring, and members that have just left cannot stop until they have heard from it
// (see finishDeparture), so it gives both up to propagationTimeout.
func (r *Reconfigurer) awaitOtherMember(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	_ = r.awaitConfig(ctx, func(conf *ring.Configuration) bool { return !r.isOnlyMember(conf) || !r.hasOutsiders(conf) })
	return !r.isOnlyMember(r.core.State().Placement.Configuration())
}

// AwaitConfigPropagation polls the members until all that answer have entered this node's configuration, for
// at most propagationTimeout.
func (r *Reconfigurer) AwaitConfigPropagation(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	conf := r.core.State().Placement.Configuration()
	for ctx.Err() == nil {
		late := false
		for _, reply := range r.RequestProgress(ctx, conf, nil) {
			late = late || reply.Epoch < conf.Epoch
		}
		if !late {
			return
		}
		_ = core.Sleep(ctx, core.ReconfigPollInterval) // the loop condition checks ctx
	}
}

// awaitConfig waits until this node's configuration satisfies wanted.
func (r *Reconfigurer) awaitConfig(ctx context.Context, wanted func(*ring.Configuration) bool) error {
	tick := time.NewTicker(core.ReconfigPollInterval)
	defer tick.Stop()
	for !wanted(r.core.State().Placement.Configuration()) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.core.Done():
			return r.core.CheckOpen(context.Background(), "")
		}
	}
	return nil
}

// changeWaitError converts an error from awaitConfig for the operator. If the wait timed out, the result
// says what the change is waiting for, followed by then.
func (r *Reconfigurer) changeWaitError(err error, then string) error {
	if backend.CodeOf(err) != 0 && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
		return err
	}
	why := r.WaitingFor()
	if why == "" {
		why = "it is still in progress"
	}
	return &backend.Error{Code: backend.UnknownOutcome, Message: fmt.Sprintf("timed out waiting for the ring change: %s; %s", why, then), Cause: err}
}

// Remove removes members that are down from the ring, by force if req says so. See ringadmin.Admin.
func (r *Reconfigurer) Remove(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	st, err := r.core.WaitReady(ctx, "")
	if err != nil {
		return nil, err
	}
	if req.Force && st.Member {
		if err := reconfig.CatchUpBeforeForce(&forceEnv{reconfigurer: r, ctx: ctx}); err != nil {
			return nil, backend.Errorf(backend.NotReady, "", "%w; try another member (on its machine, with -data-dir)", err)
		}
		st = r.core.State()
	}
	conf := st.Placement.Configuration()
	drop, err := r.resolveDownMembers(conf, req.Names)
	if err != nil {
		return nil, err
	}
	if req.Force {
		drop = r.addDownLeavers(conf, drop)
	}
	report := &ringadmin.RemoveReport{Survivors: conf.Force(drop).Names()}
	if len(report.Survivors) == 0 {
		return nil, backend.Errorf(backend.Invalid, "", "cannot remove all members of the ring")
	}
	if req.Force {
		return r.forceRemove(ctx, st, drop, req.Confirm, report)
	}
	if err := r.checkCovered(&conf.New); err != nil {
		return nil, err
	}
	if err := reconfig.CheckRemoval(&conf.New, drop, func(m ring.Member) bool { return r.core.Alive(m.ID) }); err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "%w", err)
	}
	change := &ChangeRequest{}
	for _, id := range drop {
		change.Remove = append(change.Remove, id.Bytes())
	}
	if st.Member {
		err = r.onChangeRing(change)
	} else {
		err = r.requestChange(conf, change)
	}
	if err != nil {
		return nil, backend.Errorf(backend.NotReady, "", "%w", err)
	}
	err = r.awaitConfig(ctx, func(c *ring.Configuration) bool {
		report.Epoch = c.Epoch
		return c.Epoch > conf.Epoch && !slices.ContainsFunc(drop, func(id ring.ID) bool { return c.New.Has(id) })
	})
	if err != nil {
		return nil, r.changeWaitError(err, "the removal will continue as soon as it can")
	}
	return report, nil
}

// checkCovered returns an error if so many members are down that a ring change could not finish.
func (r *Reconfigurer) checkCovered(side *ring.Side) error {
	if side.Covers(func(m ring.Member) bool { return r.core.Alive(m.ID) }) {
		return nil
	}
	tolerated := fmt.Sprint(side.Faults())
	if side.ZoneAware() {
		tolerated += ", or any one zone"
	}
	return backend.Errorf(backend.NoQuorum, "", "%d of %d members are down, and the ring tolerates %s; restart them or, if they are permanently lost, check with remove -force what would be lost",
		len(r.core.DownMembers(side)), len(side.Members), tolerated)
}

// resolveDownMembers resolves names or IDs to members, all of which must be down. During a ring change one
// name may match two members: a lost one and its replacement.
func (r *Reconfigurer) resolveDownMembers(conf *ring.Configuration, names []string) ([]ring.ID, error) {
	if len(names) == 0 {
		return nil, backend.Errorf(backend.Invalid, "", "no member specified; the members are %v", conf.Names())
	}
	var ids []ring.ID
	for _, name := range names {
		known, found := false, false
		for _, m := range conf.All() {
			if m.Name != name && m.ID.String() != name {
				continue
			}
			known = true
			if r.core.Alive(m.ID) {
				continue
			}
			found = true
			if !slices.Contains(ids, m.ID) {
				ids = append(ids, m.ID)
			}
		}
		switch {
		case found:
		case known:
			return nil, backend.Errorf(backend.Invalid, "", "%q is alive; run chord-plugin leave against it, or stop it and wait until it is declared dead", name)
		case !conf.Forced || !conf.Joint(): // otherwise the forced change in progress has removed it
			return nil, backend.Errorf(backend.Invalid, "", "there is no member %q; the members are %v", name, conf.Names())
		}
	}
	return ids, nil
}

// addDownLeavers adds to drop the members that are down and were already leaving the ring, so that the
// operator need not name them in a forced removal.
func (r *Reconfigurer) addDownLeavers(conf *ring.Configuration, drop []ring.ID) []ring.ID {
	for _, m := range conf.All() {
		if !conf.New.Has(m.ID) && !slices.Contains(drop, m.ID) && !r.core.Alive(m.ID) {
			drop = append(drop, m.ID)
		}
	}
	return drop
}
