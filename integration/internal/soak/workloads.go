package soak

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/bank"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/integration/internal/lists"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/integration/internal/locks"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// requiredCapabilities is what the members must support.
const requiredCapabilities = backend.CanWatch | backend.CanTransact | backend.CanLock | backend.CanFence

// startWorkloads starts the workloads, which use each member while it is up.
func (s *soak) startWorkloads(ctx context.Context) error {
	targets, err := s.targets(s.ring.Members)
	if err != nil {
		return err
	}
	can := backend.CapabilitiesOf(targets[0].Backend)
	s.logf("capabilities: %v", can)
	if !can.Has(requiredCapabilities) {
		return fmt.Errorf("the members have the capabilities %v, want %v", can, requiredCapabilities)
	}
	if s.bank, err = bank.Open(ctx, bank.Config{Seed: s.cfg.Seed, Think: 400 * time.Millisecond}, targets...); err != nil {
		return err
	}
	s.crews = append(s.crews, s.bank.Crew)
	s.lists = lists.Start(lists.Config{Seed: s.cfg.Seed, Clients: 4, Think: 400 * time.Millisecond}, targets...)
	s.crews = append(s.crews, s.lists.Crew)
	s.locks = locks.Start(locks.Config{Seed: s.cfg.Seed, Locks: 3, Clients: 6}, targets...)
	s.crews = append(s.crews, s.locks.Crew)
	s.load = load.Start(load.Config{
		Seed: s.cfg.Seed, Keys: 12, Generation: 15 * time.Second, Ledger: 60, Think: 120 * time.Millisecond, ListEvery: 2 * time.Second,
	}, targets...)
	s.crews = append(s.crews, s.load.Crew)
	for _, m := range s.ring.Members {
		s.set(m, out)
	}
	for _, m := range s.ring.Founders() {
		s.set(m, up)
	}
	return nil
}

// checkFunc reads a workload's keys back at the targets, and returns an error if its history is invalid.
type checkFunc func(context.Context, ...crew.Target) error

// stopWorkloads stops the workloads and returns the checks of their histories.
func (s *soak) stopWorkloads() (checks []checkFunc) {
	report := s.load.Stop()
	s.logf("%s; %d ledger keys kept and %d deleted", report, report.Acknowledged(), report.Deleted())
	checks = append(checks, report.Judge)
	money := s.bank.Stop()
	s.logf("bank: %s", money)
	checks = append(checks, money.Judge)
	appended := s.lists.Stop()
	s.logf("lists: %s", appended)
	checks = append(checks, appended.Judge)
	held := s.locks.Stop()
	s.logf("locks: %s", held)
	checks = append(checks, held.Judge)
	return checks
}

func (s *soak) targets(members []*cluster.Member) ([]crew.Target, error) {
	var targets []crew.Target
	for _, m := range members {
		c, err := m.Client()
		if err != nil {
			return nil, err
		}
		targets = append(targets, crew.Target{Name: m.Name, Backend: c})
	}
	return targets, nil
}

// touch rewrites all bank accounts at a member while the bank workload is paused. This checks that
// abandoned transactions block others for no longer than their timeout.
func (s *soak) touch(ctx context.Context, m *cluster.Member) error {
	for _, at := range s.in(up) {
		s.bank.Rest(at.Name)
		defer s.bank.Wake(at.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	targets, err := s.targets([]*cluster.Member{m})
	if err != nil {
		return err
	}
	if err := s.bank.Touch(ctx, targets[0]); err != nil {
		return fmt.Errorf("in a final configuration: %w", err)
	}
	return nil
}

// set records a member's state, and resumes or pauses its clients accordingly.
func (s *soak) set(m *cluster.Member, to state) {
	s.state[m] = to
	if to != up {
		s.pauseClients(m)
		return
	}
	for _, c := range s.crews {
		c.Wake(m.Name)
	}
}

// pauseClients stops the workloads from using a member.
func (s *soak) pauseClients(m *cluster.Member) {
	for _, c := range s.crews {
		c.Rest(m.Name)
	}
}
