// Package soak is a randomized fault-injection test of a ring of real processes. Members join, leave, and
// are removed, killed, frozen, partitioned, wiped and restarted, while clients work at all of them. A seed
// reproduces the schedule. With an even seed, the ring has three zones, and whole zones fail too.
//
// This package serves the project's own tests, and is not for users.
//
// The test never causes more simultaneous failures than the ring tolerates. The ring must therefore stay
// available, and every acknowledged write must be present at the end.
package soak

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/bank"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/integration/internal/lists"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/integration/internal/locks"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	// initialMembers bootstrap the ring, whose size then stays between minMembers and maxMembers.
	initialMembers = 3
	minMembers     = 3
	maxMembers     = 8
	// reapAfter is how long a member may be down before the ring removes it automatically.
	reapAfter = 20 * time.Second
	// scenarioTimeout limits one scenario, excluding the wait for the ring to settle.
	scenarioTimeout = 2 * time.Minute
	// settleTimeout is how long the ring may take to reach a final configuration after a scenario.
	settleTimeout = time.Minute
	// probeTimeout is how long an operation may take in a final configuration.
	probeTimeout = 10 * time.Second
	// verifyTimeout is how long the replicas may take to get in sync at the end.
	verifyTimeout = 2 * time.Minute
	// checkTimeout limits the final read of all keys.
	checkTimeout = 5 * time.Minute
	// verifyPause is the interval between two comparisons of the replicas.
	verifyPause = 500 * time.Millisecond
	// ballast is the number of additional keys, of ballastSize bytes each, that never change. At syncRate,
	// in bytes per second, a joining member takes a few seconds to copy them, which leaves time for faults.
	ballast     = 1500
	ballastSize = 4 << 10
	syncRate    = 2 << 20
	// loaders is the number of goroutines that write and read the ballast. distantLoaders applies if the
	// members have delays.
	loaders, distantLoaders = 8, 64
	// tailLines is the number of lines shown from each log after a failure.
	tailLines = 60
)

// Config configures a run.
type Config struct {
	// Binary is the chord-plugin binary. Dir is an empty directory for data and logs.
	Binary, Dir string
	// Seed determines the schedule. If it is even, the ring has zones.
	Seed uint64
	// Duration is how long new scenarios are started.
	Duration time.Duration
	// Delay is the one-way delay between members. Members of the same zone have none.
	Delay time.Duration
	// Say is called with a timestamped line for each event.
	Say func(line string)
}

// state is a member's state between two scenarios.
type state int

const (
	// out means that the node is not a member, has no data and is not running.
	out state = iota
	// up means that the node is a running member.
	up
	// down means that the node is not running. It is a member unless the ring has removed it.
	down
)

// soak is the state of one run.
type soak struct {
	cfg     Config
	ring    *cluster.Cluster
	load    *load.Load
	bank    *bank.Bank
	lists   *lists.Lists
	locks   *locks.Locks // nil until the workloads start
	crews   []*crew.Crew // the workers of all workloads
	state   map[*cluster.Member]state
	started time.Time
	ran     map[string]int // number of runs of each scenario, by name
}

// Run runs a soak test, and returns an error if the ring misbehaves.
func Run(ctx context.Context, cfg Config) (err error) {
	if cfg.Delay < 0 {
		return fmt.Errorf("the delay %v must not be negative", cfg.Delay)
	}
	s := &soak{cfg: cfg, state: map[*cluster.Member]state{}, ran: map[string]int{}, started: time.Now()}
	layout := cluster.Config{
		Binary: cfg.Binary, Dir: cfg.Dir, Members: maxMembers, Founders: initialMembers, Proxied: true,
		Args: []string{"-dead-member-reap-after", reapAfter.String(), "-sync-rate", fmt.Sprint(syncRate)},
	}
	if s.zoned() {
		layout.Zones, layout.Founders = zones, zonedFounders
	}
	if s.ring, err = cluster.New(layout); err != nil {
		return err
	}
	s.logf("seed %d, %v, one-way delay %v", cfg.Seed, cfg.Duration, cfg.Delay)
	s.delayLinks()
	for _, zone := range layout.Zones {
		members, _ := cluster.SplitZone(s.ring.Members, zone)
		s.logf("zone %s: %s", zone, names(members))
	}
	defer func() {
		err = errors.Join(err, s.ring.Close())
		if err != nil {
			s.logf("FAILED with seed %d after %v: %v", cfg.Seed, s.now(), err)
			for _, m := range s.ring.Members {
				s.logf("last lines of the log of %s:\n%s", m.Name, m.Tail(tailLines))
			}
		}
	}()
	if err := s.ring.Start(ctx); err != nil {
		return err
	}
	if err := s.eachBallastKey(ctx, s.ring.Founders(), func(ctx context.Context, b backend.Backend, key string) error {
		_, err := b.Put(ctx, key, ballastOf(key), backend.PutOptions{})
		return err
	}); err != nil {
		return err
	}
	if err := s.startWorkloads(ctx); err != nil {
		return err
	}
	err = s.runScenarios(ctx)
	checks := s.stopWorkloads()
	if err != nil {
		return err
	}
	return s.check(ctx, checks)
}

// delayLinks puts the configured delay between all members that do not share a zone.
func (s *soak) delayLinks() {
	for i, a := range s.ring.Members {
		for _, b := range s.ring.Members[:i] {
			if s.cfg.Delay > 0 && (a.Zone == "" || a.Zone != b.Zone) {
				s.ring.Network.DelayBetween(a, b, s.cfg.Delay)
			}
		}
	}
}

// runScenarios runs scenarios until the time is up, and then restarts the members that are down. It draws
// them like cards from a deck, which it reshuffles when no applicable one is left.
func (s *soak) runScenarios(ctx context.Context) error {
	deck := rand.New(rand.NewPCG(s.cfg.Seed, 0))
	all := scenarios
	if s.zoned() {
		all = slices.Concat(scenarios, zoneScenarios)
		stop, err := s.startOperator(ctx)
		if err != nil {
			return err
		}
		defer stop()
	}
	var cards []scenario
	for n := uint64(1); s.now() < s.cfg.Duration; n++ {
		i := slices.IndexFunc(cards, func(c scenario) bool { return c.applicable(s) })
		if i < 0 {
			cards = slices.Clone(all)
			deck.Shuffle(len(cards), func(i, j int) { cards[i], cards[j] = cards[j], cards[i] })
			continue
		}
		card := cards[i]
		cards = slices.Delete(cards, i, i+1)
		if err := s.runScenario(ctx, card, rand.New(rand.NewPCG(s.cfg.Seed, n))); err != nil {
			return fmt.Errorf("scenario %d (%s): %w", n, card.name, err)
		}
	}
	var count []string
	for _, c := range all {
		count = append(count, fmt.Sprintf("%s %d", c.name, s.ran[c.name]))
	}
	s.logf("scenarios: %s", strings.Join(count, ", "))
	if len(s.in(down)) > 0 {
		return s.runScenario(ctx, scenario{name: "revive", run: (*soak).revive}, rand.New(rand.NewPCG(s.cfg.Seed, 0)))
	}
	return nil
}

func (s *soak) runScenario(ctx context.Context, c scenario, r *rand.Rand) error {
	s.logf("-- %s; up: %s; down: %s", c.name, names(s.in(up)), names(s.in(down)))
	s.ran[c.name]++
	playing, cancel := context.WithTimeout(ctx, scenarioTimeout)
	defer cancel()
	if err := c.run(s, playing, r); err != nil {
		return err
	}
	return s.settle(ctx)
}

// settle waits until all running members use the same final configuration and serve requests.
func (s *soak) settle(ctx context.Context) error {
	start := s.now()
	waiting, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	members := s.in(up)
	ring, err := cluster.WaitRing(waiting, members, s.in(down))
	if err != nil {
		return err
	}
	for _, m := range members {
		if err := s.probe(ctx, m); err != nil {
			return err
		}
	}
	if err := s.touch(ctx, members[0]); err != nil {
		return err
	}
	s.logf("   epoch %d is final after %v: %d members, up: %s", ring.Epoch, (s.now() - start).Round(time.Millisecond), len(ring.Members), names(members))
	return nil
}

// probe writes and reads a key at a member.
func (s *soak) probe(ctx context.Context, m *cluster.Member) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	targets, err := s.targets([]*cluster.Member{m})
	if err != nil {
		return err
	}
	key, value := "probe/"+m.Name, fmt.Sprint(s.now())
	if _, err := targets[0].Backend.Put(ctx, key, []byte(value), backend.PutOptions{}); err != nil {
		return fmt.Errorf("put at %s in a final configuration: %w", m.Name, err)
	}
	e, err := targets[0].Backend.Get(ctx, key, backend.GetOptions{})
	switch {
	case err != nil:
		return fmt.Errorf("get at %s in a final configuration: %w", m.Name, err)
	case e == nil || string(e.Value) != value:
		return fmt.Errorf("get at %s did not return the value that was just written there", m.Name)
	}
	return nil
}

// check runs the final checks of the clients' histories and of the replicas.
func (s *soak) check(ctx context.Context, checks []checkFunc) error {
	members := s.in(up)
	checking, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	targets, err := s.targets(members)
	if err != nil {
		return err
	}
	for _, check := range checks {
		if err := check(checking, targets...); err != nil {
			return fmt.Errorf("client history: %w", err)
		}
	}
	s.logf("all client histories are valid")

	if err := s.eachBallastKey(checking, members, func(ctx context.Context, b backend.Backend, key string) error {
		e, err := b.Get(ctx, key, backend.GetOptions{})
		if err == nil && (e == nil || !bytes.Equal(e.Value, ballastOf(key))) {
			err = fmt.Errorf("LOST: %q, written before the first scenario", key)
		}
		return err
	}); err != nil {
		return err
	}

	verifying, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	start := s.now()
	keys := 0
	for {
		if keys, err = checkInSync(verifying, members[0]); err == nil {
			break
		}
		if late := sleep.For(verifying, verifyPause); late != nil {
			return fmt.Errorf("the replicas were not in sync after %v: %w", verifyTimeout, err)
		}
	}
	s.logf("verify is clean after %v: %d keys", (s.now() - start).Round(time.Millisecond), keys)
	output, err := s.runCommand(verifying, members[len(members)-1], "verify")
	s.logf("chord-plugin verify: %s", output)
	if err != nil {
		return fmt.Errorf("chord-plugin verify: %w: %s", err, output)
	}
	return nil
}

// checkInSync has a member compare all replicas. It returns the number of keys, or an error if any replicas
// differ.
func checkInSync(ctx context.Context, m *cluster.Member) (keys int, err error) {
	page, err := m.Verify(ctx, false)
	switch {
	case err != nil:
		return 0, err
	case len(page.Silent) > 0:
		return 0, fmt.Errorf("%v did not answer", page.Silent)
	case len(page.Problems) > 0:
		return 0, fmt.Errorf("%d of %d keys are out of sync, for example %+v", len(page.Problems), page.Keys, page.Problems[0])
	}
	return page.Keys, nil
}

// eachBallastKey calls f for every ballast key, rotating through the members.
func (s *soak) eachBallastKey(ctx context.Context, members []*cluster.Member, f func(context.Context, backend.Backend, string) error) error {
	targets, err := s.targets(members)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	workers := loaders
	if s.cfg.Delay > 0 {
		workers = distantLoaders
	}
	errs := make([]error, workers)
	for w := range workers {
		wg.Go(func() {
			for i := w; i < ballast && errs[w] == nil; i += workers {
				ctx, cancel := context.WithTimeout(ctx, probeTimeout)
				errs[w] = f(ctx, targets[i%len(targets)].Backend, fmt.Sprintf("ballast/%d", i))
				cancel()
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// ballastOf returns the value of a ballast key.
func ballastOf(key string) []byte {
	return bytes.Repeat([]byte(key+";"), ballastSize/(len(key)+1))
}

// in returns the members in the given state, sorted by name.
func (s *soak) in(want state) []*cluster.Member {
	var members []*cluster.Member
	for _, m := range s.ring.Members {
		if s.state[m] == want {
			members = append(members, m)
		}
	}
	return members
}

func (s *soak) now() time.Duration { return time.Since(s.started) }

// logf reports an event to Config.Say.
func (s *soak) logf(format string, args ...any) {
	s.cfg.Say(fmt.Sprintf("%7.2f %s %s", s.now().Seconds(), time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...)))
}

func names(members []*cluster.Member) string {
	if len(members) == 0 {
		return "none"
	}
	var s []string
	for _, m := range members {
		s = append(s, m.Name)
	}
	return strings.Join(s, " ")
}
