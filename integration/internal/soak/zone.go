package soak

import (
	"context"
	"math/rand/v2"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// zones are assigned to the members of a ring with zones in turn.
var zones = []string{"east", "west", "north"}

// zonedFounders bootstrap a ring with zones, two in each.
const zonedFounders = 6

// zoneScenarios are added to the scenarios of a ring with zones.
var zoneScenarios = []scenario{
	{"zone fails", toleratesZone, (*soak).zoneFails},
	{"zone fails during a join", func(s *soak) bool { return len(s.in(out)) > 0 && len(s.spareZones(0, 1)) > 0 }, (*soak).joinWithoutZone},
	{"zone fails during a leave", func(s *soak) bool { return mayShrink(s) && len(s.spareZones(0, -1)) > 0 }, (*soak).leaveWithoutZone},
	{"zone is reaped", func(s *soak) bool { return toleratesZone(s) && len(s.in(down)) == 0 }, (*soak).zoneIsReaped},
}

// zoned reports whether the ring has zones.
func (s *soak) zoned() bool { return s.cfg.Seed%2 == 0 }

func toleratesZone(s *soak) bool { return len(s.spareZones(0)) > 0 }

// upIn returns the running members of a zone.
func (s *soak) upIn(zone string) []*cluster.Member {
	members, _ := cluster.SplitZone(s.in(up), zone)
	return members
}

// pickZone returns the running members of a random zone that may fail; see spareZones.
func (s *soak) pickZone(r *rand.Rand, by ...int) []*cluster.Member {
	spare := s.spareZones(by...)
	zone := spare[r.IntN(len(spare))]
	s.logf("   zone %s will fail", zone)
	return s.upIn(zone)
}

// zoneFails injects a fault into a whole zone.
func (s *soak) zoneFails(ctx context.Context, r *rand.Rand) error {
	return s.injectFault(ctx, r, s.pickZone(r, 0))
}

// joinWithoutZone adds a member while a zone fails.
func (s *soak) joinWithoutZone(ctx context.Context, r *rand.Rand) error {
	joiner := pick(r, s.in(out), 1)[0]
	return s.withFaultIn(ctx, r, s.pickZone(r, 0, 1), func() error { return s.start(ctx, joiner) })
}

// leaveWithoutZone has a member leave while another zone fails.
func (s *soak) leaveWithoutZone(ctx context.Context, r *rand.Rand) error {
	victims := s.pickZone(r, 0, -1)
	leaver := pick(r, except(s.in(up), victims...), 1)[0]
	return s.withFaultIn(ctx, r, victims, func() error { return s.leaveRing(ctx, leaver) })
}

// minTolerantMembers is the size of the smallest ring that tolerates a failure. The ring removes no dead members if
// fewer would remain.
const minTolerantMembers = 3

// zoneIsReaped kills or partitions a zone until the ring has removed its members, and then brings it back.
func (s *soak) zoneIsReaped(ctx context.Context, r *rand.Rand) error {
	victims := s.pickZone(r, 0)
	others := except(s.in(up), victims...)
	if len(others) < minTolerantMembers { // The ring keeps the zone.
		return s.injectFault(ctx, r, victims)
	}
	killed := victims[:r.IntN(len(victims)+1)]
	s.logf("   partition %s; kill %s", names(victims), names(killed))
	s.ring.Network.Cut(victims)
	for _, m := range killed {
		if err := m.Kill(); err != nil {
			return err
		}
	}
	_, err := cluster.WaitRing(ctx, others, nil)
	s.logf("   heal")
	s.ring.Network.Heal()
	if err != nil {
		return err
	}
	if err := s.start(ctx, killed...); err != nil {
		return err
	}
	// Each member may rejoin in a change of its own, which takes longer than settle allows.
	_, err = cluster.WaitRing(ctx, s.in(up), nil)
	return err
}
