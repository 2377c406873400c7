package soak

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// maxFaultDelay is the longest time from the start of a ring change to the fault that accompanies it.
// maxFaultTime is the longest duration of a fault.
const (
	maxFaultDelay = 1500 * time.Millisecond
	maxFaultTime  = 8 * time.Second
)

// withFaults calls do while it injects a fault into at most limit of the members. The fault has ended when
// it returns.
func (s *soak) withFaults(ctx context.Context, r *rand.Rand, members []*cluster.Member, limit int, do func() error) error {
	var victims []*cluster.Member
	if limit > 0 {
		victims = pick(r, members, r.IntN(limit+1))
	}
	return s.withFaultIn(ctx, r, victims, do)
}

// withFaultIn calls do while it injects a fault into the victims, if there are any.
func (s *soak) withFaultIn(ctx context.Context, r *rand.Rand, victims []*cluster.Member, do func() error) error {
	// Use a separate generator, so that the random choices do not depend on goroutine scheduling.
	own := rand.New(rand.NewPCG(r.Uint64(), 0))
	faultErr := make(chan error, 1)
	go func() {
		if len(victims) == 0 {
			faultErr <- nil
			return
		}
		if err := sleep.For(ctx, upTo(own, maxFaultDelay)); err != nil {
			faultErr <- err
			return
		}
		faultErr <- s.injectFault(ctx, own, victims)
	}()
	err := do()
	return errors.Join(err, <-faultErr)
}

// injectFault crashes, freezes or partitions the victims for a while, and then recovers them.
func (s *soak) injectFault(ctx context.Context, r *rand.Rand, victims []*cluster.Member) error {
	switch r.IntN(3) {
	case 0:
		return s.crash(ctx, r, victims)
	case 1:
		return s.freeze(ctx, r, victims)
	}
	s.logf("   partition %s", names(victims))
	s.ring.Network.Cut(victims)
	err := sleep.For(ctx, upTo(r, maxFaultTime))
	s.logf("   heal")
	s.ring.Network.Heal()
	return err
}

// crash kills members and restarts them after a while.
func (s *soak) crash(ctx context.Context, r *rand.Rand, victims []*cluster.Member) error {
	s.logf("   kill %s", names(victims))
	for _, m := range victims {
		if err := m.Kill(); err != nil {
			return err
		}
	}
	if err := sleep.For(ctx, upTo(r, maxFaultTime)); err != nil {
		return err
	}
	s.logf("   start %s", names(victims))
	for _, m := range victims {
		if err := m.Start(); err != nil {
			return err
		}
	}
	for _, m := range victims {
		if err := m.WaitServing(ctx); err != nil {
			return err
		}
	}
	return nil
}

// freeze suspends members and resumes them after a while.
func (s *soak) freeze(ctx context.Context, r *rand.Rand, victims []*cluster.Member) error {
	s.logf("   freeze %s", names(victims))
	for _, m := range victims {
		if err := m.Freeze(); err != nil {
			return err
		}
	}
	err := sleep.For(ctx, upTo(r, maxFaultTime))
	s.logf("   thaw %s", names(victims))
	for _, m := range victims {
		err = errors.Join(err, m.Thaw())
	}
	return err
}
