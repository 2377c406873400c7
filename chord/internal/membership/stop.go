package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// stopPatience is how long a stopping member waits while nothing advances. It fits into the usual grace of 30 seconds.
const stopPatience = 20 * time.Second

// outsiderSilence is how long a dead node that is not a member can delay a stop. A partition that has lasted longer is
// unlikely to heal within stopPatience.
const outsiderSilence = 2 * time.Minute

// Stop prepares this member for its stop, as reconfig.Driver.JudgeStop advises. It waits as long as a ring change advances,
// and reports whether the member has left the ring. Its error says that the stop costs the quorum or data.
func (r *Reconfigurer) Stop(ctx context.Context) (left bool, err error) {
	r.stoppingSince.Store(new(time.Now()))
	r.driver.Stop()
	r.wake()
	if r.core.Store == nil || r.core.State() == nil {
		return false, nil
	}
	s := &stop{reconfigurer: r, stopped: map[ring.ID]bool{}, work: map[ring.ID]uint64{}, advanced: time.Now()}
	for s.mustWait(ctx) && time.Since(s.advanced) < stopPatience {
		if core.Sleep(ctx, core.BusyInterval) != nil || r.core.Context().Err() != nil {
			break
		}
	}
	if r.Departing() {
		return false, backend.Errorf(backend.NoQuorum, "", "the other members may not know that this one has left, and would then lack a quorum: %s. "+
			"If so, start it again with its data directory", cmp.Or(r.WaitingFor(), "they have not answered"))
	}
	if s.wasMember && !r.core.State().Member {
		r.core.Log.Info("member has left the ring")
		return true, nil
	}
	return false, s.err
}

// gathering reports whether this member has only just begun to stop. Others may be stopping with it, and have yet to say so.
func (r *Reconfigurer) gathering() bool {
	since := r.stoppingSince.Load()
	return since != nil && time.Since(*since) < r.core.Peers.RoundTrips().Extend(reconfig.DefaultTimeouts.JoinBatchDelay, 2)
}

// stop is the state of one call of Stop.
type stop struct {
	reconfigurer *Reconfigurer
	wasMember    bool
	stopped      map[ring.ID]bool // see reconfig.StopView
	// epoch and work are the last progress that was seen, and advanced is when it was seen.
	epoch    uint64
	work     map[ring.ID]uint64
	advanced time.Time
	// err is what the stop would have cost at the last poll.
	err error
}

// mustWait polls the members, and reports whether this one should keep running.
func (s *stop) mustWait(ctx context.Context) bool {
	r, st := s.reconfigurer, s.reconfigurer.core.State()
	conf := st.Placement.Configuration()
	if conf.Epoch != s.epoch {
		s.epoch, s.advanced = conf.Epoch, time.Now()
	}
	if !st.Member {
		s.err = nil
		s.wasMember = s.wasMember || r.Departing()
		return r.Departing()
	}
	s.wasMember = s.wasMember || conf.Sides()[0].Has(r.core.ID)
	gathering := r.gathering()
	answers := toAnswers(r.RequestProgress(context.WithoutCancel(ctx), conf, nil))
	behind := false
	for id, a := range answers {
		s.stopped[id] = a.Stopping
		behind = behind || a.Epoch > conf.Epoch
		if a.Work != s.work[id] {
			s.work[id], s.advanced = a.Work, time.Now()
		}
	}
	cost, wait := r.driver.JudgeStop(stepEnv{r}, conf, reconfig.StopView{Answers: answers, Stopped: s.stopped, Outsiders: r.hasOutsiders(conf)})
	s.err = r.stopError(cost, conf, answers)
	// Others that stop must get to see that this member does too. They would otherwise take it for one that is cut off.
	othersStop := slices.ContainsFunc(conf.All(), func(m ring.Member) bool { return m.ID != r.core.ID && s.stopped[m.ID] })
	return wait || behind || gathering && (othersStop || cost != reconfig.CostsNothing && len(conf.All()) > 1)
}

// hasOutsiders reports whether gossip knows a node that could be a member of conf, and is not. One that has seemed
// dead only for a short time counts too, because a partition may have got it removed.
func (r *Reconfigurer) hasOutsiders(conf *ring.Configuration) bool {
	return slices.ContainsFunc(r.core.Gossip.Members(), func(n gossip.Node) bool {
		_, member := conf.Member(n.ID)
		return !member && n.ID != r.core.ID && n.Role == gossip.RoleMember && n.State != gossip.Left &&
			r.core.Gossip.GoneFor(n.ID) < outsiderSilence
	})
}

// stopError describes the cost of a stop, or returns nil if there is none.
func (r *Reconfigurer) stopError(cost reconfig.StopCost, conf *ring.Configuration, answers map[ring.ID]reconfig.MemberProgress) error {
	if cost == reconfig.CostsNothing {
		return nil
	}
	var gone []string
	for _, m := range conf.All() {
		if a, answered := answers[m.ID]; !answered || a.Stopping {
			gone = append(gone, m.Name)
		}
	}
	why := fmt.Sprintf("%d of %d members are stopping or down (%s)", len(gone), len(conf.All()), strings.Join(sorted(gone), ", "))
	if waiting := r.WaitingFor(); conf.Joint() {
		why += ", and the handover has not finished: " + cmp.Or(waiting, "it is still in progress")
	}
	if cost == reconfig.CostsData {
		return backend.Errorf(backend.NoQuorum, "", "this stop loses data, because the member is in memory and could not hand its keys over: %s", why)
	}
	return backend.Errorf(backend.NoQuorum, "", "this stop leaves the running members without a quorum: %s. Unless the whole service is stopping, start them again with their data directories", why)
}
