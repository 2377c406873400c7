package soak

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// scenario is one event in the life of the ring. After it has run, every member is in its recorded state,
// but the ring may still be changing.
type scenario struct {
	name       string
	applicable func(*soak) bool
	run        func(*soak, context.Context, *rand.Rand) error
}

// scenarios lists all scenarios. Those that change the ring also inject faults at the same time, as far as
// the ring tolerates them.
var scenarios = []scenario{
	{"join", func(s *soak) bool { return len(s.in(out)) > 0 }, (*soak).join},
	{"join again", func(s *soak) bool { return len(s.in(out)) > 0 }, (*soak).join},
	{"leave", mayShrink, (*soak).leave},
	{"join and leave", func(s *soak) bool { return mayShrink(s) && len(s.in(out)) > 0 }, (*soak).joinAndLeave},
	{"remove", func(s *soak) bool { return mayShrink(s) && s.spare(0, -1) > 0 }, (*soak).remove},
	{"remove a member that returns", func(s *soak) bool { return mayShrink(s) && s.spare(0, -1) > 0 }, (*soak).removeReturning},
	{"remove a partitioned member", func(s *soak) bool { return mayShrink(s) && s.spare(0, -1) > 0 }, (*soak).removePartitioned},
	{"wipe", toleratesFailure, (*soak).wipe},
	{"joiner dies", func(s *soak) bool { return len(s.in(out)) > 0 && s.spare(0, 1) > 0 }, (*soak).joinerDies},
	{"faults", toleratesFailure, (*soak).faultsOnly},
	{"more faults", toleratesFailure, (*soak).faultsOnly},
	{"stay down", func(s *soak) bool { return toleratesFailure(s) && len(s.in(down)) == 0 }, (*soak).stayDown},
	{"revive", func(s *soak) bool { return len(s.in(down)) > 0 }, (*soak).revive},
	{"restart often", toleratesFailure, (*soak).restartOften},
}

// mayShrink reports whether a member may leave.
func mayShrink(s *soak) bool { return len(s.in(up)) > minMembers }

func toleratesFailure(s *soak) bool { return s.spare(0) > 0 }

// pick returns n random members.
func pick(r *rand.Rand, members []*cluster.Member, n int) []*cluster.Member {
	members = slices.Clone(members)
	r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return members[:min(n, len(members))]
}

// except returns members without the given ones.
func except(members []*cluster.Member, without ...*cluster.Member) []*cluster.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *cluster.Member) bool { return slices.Contains(without, m) })
}

// upTo returns a random duration below d.
func upTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }

// start starts members, marks them as up, and waits until they serve.
func (s *soak) start(ctx context.Context, members ...*cluster.Member) error {
	for _, m := range members {
		s.logf("   start %s", m.Name)
		if err := m.Start(); err != nil {
			return err
		}
		s.set(m, up)
	}
	for _, m := range members {
		if err := m.WaitServing(ctx); err != nil {
			return err
		}
	}
	return nil
}

// join adds one or two members.
func (s *soak) join(ctx context.Context, r *rand.Rand) error {
	joiners := pick(r, s.in(out), 1+r.IntN(2))
	return s.withFaults(ctx, r, s.in(up), s.spare(0, len(joiners)), func() error { return s.start(ctx, joiners...) })
}

// leave has one member leave.
func (s *soak) leave(ctx context.Context, r *rand.Rand) error {
	leaver := pick(r, s.in(up), 1)[0]
	return s.withFaults(ctx, r, except(s.in(up), leaver), s.spare(0, -1), func() error { return s.leaveRing(ctx, leaver) })
}

func (s *soak) leaveRing(ctx context.Context, leaver *cluster.Member) error {
	start := s.now()
	s.logf("   leave %s", leaver.Name)
	if err := leaver.Leave(ctx); err != nil {
		return err
	}
	s.logf("   %s has left after %v", leaver.Name, (s.now() - start).Round(time.Millisecond))
	s.set(leaver, out)
	return nil
}

// joinAndLeave adds one or two members while another leaves.
func (s *soak) joinAndLeave(ctx context.Context, r *rand.Rand) error {
	leaver := pick(r, s.in(up), 1)[0]
	joiners := pick(r, s.in(out), 1+r.IntN(2))
	return s.withFaults(ctx, r, except(s.in(up), leaver), s.spare(-1, 0, len(joiners)), func() error {
		left := make(chan error, 1)
		s.logf("   leave %s", leaver.Name)
		go func() { left <- leaver.Leave(ctx) }()
		err := s.start(ctx, joiners...)
		if err := errors.Join(err, <-left); err != nil {
			return err
		}
		s.logf("   %s has left", leaver.Name)
		s.set(leaver, out)
		return nil
	})
}

// remove kills a member and removes it permanently.
func (s *soak) remove(ctx context.Context, r *rand.Rand) error {
	return s.removeDead(ctx, r, func(m *cluster.Member) error {
		s.set(m, out)
		return m.Wipe()
	})
}

// removeReturning kills and removes a member, which then restarts with its old data.
func (s *soak) removeReturning(ctx context.Context, r *rand.Rand) error {
	return s.removeDead(ctx, r, func(m *cluster.Member) error { return s.start(ctx, m) })
}

// removeDead kills a member and removes it while other members suffer faults.
func (s *soak) removeDead(ctx context.Context, r *rand.Rand, then func(*cluster.Member) error) error {
	drawn := pick(r, s.in(up), 2)
	dead, via := drawn[0], drawn[1]
	spare := s.spare(0, -1)
	s.logf("   kill %s", dead.Name)
	if err := dead.Kill(); err != nil {
		return err
	}
	s.pauseClients(dead)
	return s.withFaults(ctx, r, except(s.in(up), dead, via), spare-1, func() error {
		if err := s.requestRemoval(ctx, via, dead); err != nil {
			return err
		}
		return then(dead)
	})
}

// requestRemoval asks one member to remove another, retrying until the latter is considered dead.
func (s *soak) requestRemoval(ctx context.Context, via, dead *cluster.Member) error {
	return process.Wait(ctx, "the removal of "+dead.Name, func(ctx context.Context) error {
		report, err := via.Remove(ctx, ringadmin.RemoveRequest{Names: []string{dead.Name}})
		if err == nil {
			s.logf("   %s removes %s in epoch %d", via.Name, dead.Name, report.Epoch)
			return nil
		}
		ring, ringErr := via.Ring(ctx)
		if ringErr == nil && !slices.ContainsFunc(ring.Members, func(m ringadmin.RingMember) bool { return m.Name == dead.Name }) {
			s.logf("   %s has already been removed", dead.Name)
			return nil
		}
		return err
	})
}

// removePartitioned removes a member that is running but partitioned, and then heals the network.
func (s *soak) removePartitioned(ctx context.Context, r *rand.Rand) error {
	drawn := pick(r, s.in(up), 2)
	isolated, via := drawn[0], drawn[1]
	s.logf("   partition %s", isolated.Name)
	s.ring.Network.Cut([]*cluster.Member{isolated})
	err := s.requestRemoval(ctx, via, isolated)
	if err == nil {
		err = sleep.For(ctx, upTo(r, 3*time.Second))
	}
	s.logf("   heal")
	s.ring.Network.Heal()
	return err
}

// wipe kills a member and restarts it under the same name with an empty data directory.
func (s *soak) wipe(ctx context.Context, r *rand.Rand) error {
	m := pick(r, s.in(up), 1)[0]
	spare := s.spare(0)
	s.logf("   kill and wipe %s", m.Name)
	if err := errors.Join(m.Kill(), m.Wipe()); err != nil {
		return err
	}
	return s.withFaults(ctx, r, except(s.in(up), m), spare-1, func() error {
		if err := sleep.For(ctx, upTo(r, 8*time.Second)); err != nil {
			return err
		}
		return s.start(ctx, m)
	})
}

// joinerDies kills a member while it joins, and restarts it.
func (s *soak) joinerDies(ctx context.Context, r *rand.Rand) error {
	m := pick(r, s.in(out), 1)[0]
	s.logf("   start %s", m.Name)
	if err := m.Start(); err != nil {
		return err
	}
	s.set(m, up)
	if err := sleep.For(ctx, upTo(r, 3*time.Second)); err != nil {
		return err
	}
	s.logf("   kill %s", m.Name)
	if err := m.Kill(); err != nil {
		return err
	}
	if err := sleep.For(ctx, upTo(r, 8*time.Second)); err != nil {
		return err
	}
	return s.start(ctx, m)
}

// faultsOnly injects a fault into up to as many members as the ring tolerates.
func (s *soak) faultsOnly(ctx context.Context, r *rand.Rand) error {
	return s.injectFault(ctx, r, pick(r, s.in(up), 1+r.IntN(s.spare(0))))
}

// stayDown kills a member, which stays down during the following scenarios.
func (s *soak) stayDown(ctx context.Context, r *rand.Rand) error {
	m := pick(r, s.in(up), 1)[0]
	s.logf("   kill %s, which stays down", m.Name)
	if err := m.Kill(); err != nil {
		return err
	}
	s.set(m, down)
	return sleep.For(ctx, upTo(r, 5*time.Second))
}

// revive starts the members that are down.
func (s *soak) revive(ctx context.Context, _ *rand.Rand) error { return s.start(ctx, s.in(down)...) }

const (
	// All restarts of one member happen within about a minute.
	restarts     = 20
	restartPause = 2 * time.Second
)

// restartOften restarts one member many times while others join and leave.
func (s *soak) restartOften(ctx context.Context, r *rand.Rand) error {
	m := pick(r, s.in(up), 1)[0]
	others := except(s.in(up), m)
	s.logf("   restart %s %d times", m.Name, restarts)
	done := make(chan error, 1)
	own := rand.New(rand.NewPCG(r.Uint64(), 0))
	go func() { done <- s.restart(ctx, own, m) }()
	for range 2 {
		if err := errors.Join(sleep.For(ctx, upTo(r, 5*time.Second)), s.joinOrLeave(ctx, r, others)); err != nil {
			return errors.Join(err, <-done)
		}
	}
	return <-done
}

// joinOrLeave adds a member, or has one of leavers leave.
func (s *soak) joinOrLeave(ctx context.Context, r *rand.Rand, leavers []*cluster.Member) error {
	joiners := s.in(out)
	leavers = slices.DeleteFunc(slices.Clone(leavers), func(m *cluster.Member) bool { return s.state[m] != up })
	mayLeave := len(leavers) > 0 && mayShrink(s) && s.spare(0, -1) > 0
	switch {
	case mayLeave && (len(joiners) == 0 || r.IntN(2) == 0):
		return s.leaveRing(ctx, pick(r, leavers, 1)[0])
	case len(joiners) > 0:
		return s.start(ctx, pick(r, joiners, 1)...)
	}
	return nil
}

func (s *soak) restart(ctx context.Context, r *rand.Rand, m *cluster.Member) error {
	start := s.now()
	for n := range restarts {
		if err := m.Kill(); err != nil {
			return err
		}
		if err := m.Start(); err != nil {
			return err
		}
		if n == restarts-1 || r.IntN(2) == 0 {
			if err := m.WaitServing(ctx); err != nil {
				return fmt.Errorf("restart %d: %w", n+1, err)
			}
		}
		if err := sleep.For(ctx, upTo(r, restartPause)); err != nil {
			return err
		}
	}
	s.logf("   %d restarts of %s in %v", restarts, m.Name, (s.now() - start).Round(time.Millisecond))
	return nil
}
