package ring

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// zonedConfiguration returns a final configuration with the given numbers of members in zones a, b, c and
// so on. Member i is the same as in testConfiguration, except for its zone.
func zonedConfiguration(replicas int, layout ...int) *Configuration {
	c := testConfiguration(0, replicas)
	for zone, members := range layout {
		for range members {
			m := testMember(len(c.New.Members), DefaultTokens)
			m.Zone = string(rune('a' + zone))
			c.New.Members = append(c.New.Members, m)
		}
	}
	c.Sort()
	return c
}

// anyZonedSide draws a side like anySide, with its members in up to six zones.
func anyZonedSide(t *rapid.T, label string) Side {
	s := anySide(t, label)
	zones := rapid.IntRange(1, 6).Draw(t, label+" zones")
	for i := range s.Members {
		s.Members[i].Zone = fmt.Sprint("z", rapid.IntRange(1, zones).Draw(t, label+" zone"))
	}
	return s
}

// placementOf returns the placement of a final configuration with the given side.
func placementOf(s Side) *Placement {
	c := testConfiguration(0, 0)
	c.New = Side{Replicas: s.Replicas, Members: slices.Clone(s.Members)}
	c.Sort()
	return NewPlacement(c)
}

// withoutZones returns a copy of s in which no member has a zone.
func withoutZones(s Side) Side {
	s.Members = slices.Clone(s.Members)
	s.clearZones()
	return s
}

// mostInOneZone returns the largest number of the given members that share a zone.
func mostInOneZone(members []Member) int {
	most, inZone := 0, map[string]int{}
	for _, m := range members {
		inZone[m.Zone]++
		most = max(most, inZone[m.Zone])
	}
	return most
}

func TestCopiesWithZones(t *testing.T) {
	for _, tt := range []struct {
		layout           []int
		replicas, copies int
		aware            bool
	}{
		{[]int{1, 1, 1}, 5, 3, true},
		{[]int{2, 1, 1}, 5, 3, true},
		{[]int{3, 1, 1}, 5, 3, true},
		{[]int{1, 1, 1, 1}, 5, 4, true},
		{[]int{2, 1, 1, 1}, 5, 5, true},
		{[]int{2, 2, 1}, 5, 5, true},
		{[]int{4, 4, 1}, 5, 5, true},
		{[]int{3, 3, 3}, 4, 3, true},
		{[]int{3, 3, 3}, 3, 3, true},
		{[]int{3, 3, 3}, 2, 2, false},
		{[]int{3, 3}, 5, 5, false},
		{[]int{2, 1}, 5, 3, false},
		{[]int{7}, 5, 5, false},
	} {
		s := zonedConfiguration(tt.replicas, tt.layout...).New
		if s.Copies() != tt.copies || s.ZoneAware() != tt.aware {
			t.Errorf("%v with %d replicas: %d copies, zone-aware %v; want %d, %v", tt.layout, tt.replicas, s.Copies(), s.ZoneAware(), tt.copies, tt.aware)
		}
	}
}

// TestOwnersWithZones checks the cap, and that zones move only the keys whose owners would break it.
func TestOwnersWithZones(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := anyZonedSide(t, "side")
		zoned := placementOf(s)
		plain := withoutZones(s)
		plain.Replicas = s.Copies()
		blind := placementOf(plain)
		for i := range 50 {
			key := fmt.Sprint("key ", i)
			owners := ownerIDs(zoned, key)
			if len(setOfIDs(owners)) != s.Copies() {
				t.Fatalf("%q has the owners %v, want %d different ones", key, owners, s.Copies())
			}
			if most := mostInOneZone(zoned.Owners(key)); s.ZoneAware() && most > s.Faults() {
				t.Fatalf("%q has %d of its %d owners in one zone", key, most, len(owners))
			}
			before := blind.Owners(key)
			for i := range before {
				before[i], _ = zoned.Configuration().Member(before[i].ID)
			}
			mayMove := s.ZoneAware() && mostInOneZone(before) > s.Faults()
			if !mayMove && !slices.Equal(before, zoned.Owners(key)) {
				t.Fatalf("%q moved from %v to %v", key, before, zoned.Owners(key))
			}
		}
	})
}

// TestMovementWithZones checks the fraction of all copies that a ring of nine moves to adopt zones, and
// then to add a tenth member.
func TestMovementWithZones(t *testing.T) {
	moved := func(from, to *Configuration) float64 {
		const keys = 20_000
		old, now, copies := NewPlacement(from), NewPlacement(to), 0
		for k := range keys {
			key := fmt.Sprint("movement/", k)
			had := setOfIDs(ownerIDs(old, key))
			for _, id := range ownerIDs(now, key) {
				if !had[id] {
					copies++
				}
			}
		}
		return float64(copies) / (keys * MaxReplicas)
	}
	nine := zonedConfiguration(5, 3, 3, 3)
	if got := moved(testConfiguration(9, 5), nine); math.Abs(got-0.075) > 0.015 {
		t.Errorf("adopting zones moves %.3f of all copies, want about 0.075", got)
	}
	if got := moved(nine, zonedConfiguration(5, 3, 3, 4)); math.Abs(got-0.105) > 0.02 {
		t.Errorf("a tenth member moves %.3f of all copies, want about 0.105", got)
	}
}

// TestLargestUnevenRing places keys where the walk is longest: every key must reach the one member of the
// third zone.
func TestLargestUnevenRing(t *testing.T) {
	c := zonedConfiguration(5, MaxMembers/2, MaxMembers/2-1, 1)
	p := NewPlacement(c)
	lone := c.New.Zones()[2].Members[0]
	for k := range 1000 {
		if key := fmt.Sprint("key ", k); !p.OwnsNew(lone.ID, key) {
			t.Fatalf("the only member of zone c does not own %q", key)
		}
	}
}

func TestCheckZone(t *testing.T) {
	for _, name := range []string{"a", "1", "eu-west-1a", "US-ASHBURN-AD-1", "rack_4.2", strings.Repeat("z", MaxZone)} {
		if err := CheckZone(name); err != nil {
			t.Error(err)
		}
	}
	for _, name := range []string{"", " a", "a ", "a b", "a,b", `"a"`, "-a", "a.", "zoné", "a\n", "\xff", "$(ZONE)", strings.Repeat("z", MaxZone+1)} {
		if CheckZone(name) == nil {
			t.Errorf("%q was accepted", name)
		}
	}
}

func TestValidateZones(t *testing.T) {
	for want, change := range map[string]func(*Configuration){
		"has no zone, but other":     func(c *Configuration) { c.New.Members[1].Zone = "" },
		"is not a valid zone name":   func(c *Configuration) { c.New.Members[1].Zone = "a b" },
		"differ only in case":        func(c *Configuration) { c.New.Members[1].Zone = strings.ToUpper(c.New.Members[1].Zone) },
		"other members do; set zone": func(c *Configuration) { c.New.Members[0].Zone = "" },
	} {
		c := zonedConfiguration(5, 2, 2, 2)
		change(c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestBeginWithZones(t *testing.T) {
	zoned := zonedConfiguration(5, 2, 2, 1)
	all := map[ID]string{}
	for _, m := range zoned.New.Members {
		all[m.ID] = m.Zone
	}
	first, joiner := zoned.New.Members[0], testMember(5, DefaultTokens)
	zonedJoiner := joiner
	zonedJoiner.Zone = "c"
	begin := func(c *Configuration, p Plan) *Configuration {
		t.Helper()
		next, err := c.Begin(p)
		if err != nil {
			t.Fatal(err)
		}
		return next
	}

	plain := testConfiguration(5, 5)
	if next := begin(plain, Plan{Zones: all}); next.Old.HasZones() || !slices.Equal(next.New.Members, zoned.New.Members) {
		t.Errorf("adopting zones gives %+v", next)
	}
	if next := begin(plain, Plan{Zones: map[ID]string{first.ID: "a"}}); next != nil {
		t.Errorf("the zone of one member started a change: %+v", next)
	}
	if next := begin(plain, Plan{Join: []Member{zonedJoiner}}); next.New.HasZones() || len(next.New.Members) != 6 {
		t.Errorf("a joiner with a zone in a ring without zones gives %+v", next)
	}

	if next := begin(zoned, Plan{Zones: all}); next != nil {
		t.Errorf("unchanged zones started a change: %+v", next)
	}
	next := begin(zoned, Plan{Zones: map[ID]string{first.ID: "d"}})
	if next.Old.Members[0] != first || next.New.Members[0].Zone != "d" {
		t.Errorf("moving a member gives %+v", next)
	}
	if _, err := zoned.Begin(Plan{Join: []Member{joiner}}); err == nil || !strings.Contains(err.Error(), "set zone") {
		t.Errorf("a joiner without a zone gets %v", err)
	}
}

// TestForceDuringAdoption forces a change while the ring adopts zones and a member without one leaves.
func TestForceDuringAdoption(t *testing.T) {
	plain := testConfiguration(6, 5)
	leaver := testMember(5, DefaultTokens).ID
	joint := zonedConfiguration(5, 2, 2, 1)
	joint.Old = &plain.New
	for dropped, wantZones := range map[ID]bool{leaver: true, joint.New.Members[0].ID: false} {
		forced := joint.Force([]ID{dropped})
		if err := forced.Validate(); err != nil || forced.New.HasZones() != wantZones {
			t.Errorf("got %+v, %v; want zones: %v", forced, err, wantZones)
		}
	}
	if !joint.New.HasZones() {
		t.Error("Force modified its receiver")
	}
}
