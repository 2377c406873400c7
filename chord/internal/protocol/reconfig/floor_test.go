package reconfig

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// newFlooredRing returns a ring without zones, whose driver runs on the last member.
func newFlooredRing(t *testing.T, members string, floor int) *scriptedRing {
	r := newScriptedRing(t, members, false)
	clear(r.settings)
	r.driver.Floor, r.driver.ReapAfter = floor, 30*time.Second
	return r
}

// stop makes the driver's member stop, along with others.
func (r *scriptedRing) stop(others string) {
	self, _ := r.Current().Member(r.driver.Self)
	set(r.stopping, self.Name+" "+others, true)
	r.driver.Stop()
}

func (r *scriptedRing) joinWithoutZone(name string) {
	r.joiners = append(r.joiners, r.newMember(name, ""))
}

// kinds returns the first letters of the members after the last change.
func (r *scriptedRing) kinds() string {
	var letters strings.Builder
	for _, name := range sortedNames(r.Current().New.Members) {
		letters.WriteString(name[:1])
	}
	return letters.String()
}

// In these rings, the members named d are down, r keep running, and s stop.
func TestStop(t *testing.T) {
	for _, c := range []struct {
		name, members string
		floor         int
		inMemory      bool
		after         string
		cost          StopCost
	}{
		{name: "fixed machines", members: "r1 r2 s1", floor: 3, after: "rrs"},
		{name: "five fixed machines", members: "r1 r2 r3 s1 s2", floor: 5, after: "rrrss"},
		{name: "surge", members: "r1 r2 r3 s1", floor: 3, after: "rrr"},
		{name: "scale-down", members: "r1 r2 r3 s1 s2 s3 s4 s5 s6", floor: 3, after: "rrr"},
		{name: "one must keep its place", members: "r1 r2 s1 s2", floor: 3, after: "rrs"},
		{name: "the floor gives way to the quorum", members: "r1 r2 r3 s1 s2 s3 s4", floor: 7, after: "rrrss"},
		{name: "the absent go first", members: "d1 d2 r1 r2 s1", floor: 3, after: "rrs"},
		{name: "the absent do not meet the floor", members: "d1 r1 r2 s1 s2", floor: 3, after: "rrs"},
		{name: "an absent one that does no harm stays", members: "d1 r1 r2 r3 r4 s1", floor: 3, after: "drrrr"},
		{name: "a single copy", members: "r1 s1", floor: 1, after: "r"},
		{name: "the whole service", members: "s1 s2 s3 s4 s5", floor: 3, after: "sssss"},
		{name: "never down to one disk", members: "d1 r1 s1", floor: 3, after: "drs", cost: CostsQuorum},
		{name: "the last of a service", members: "d1 d2 s1", floor: 3, after: "dds"},
		{name: "in memory", members: "r1 s1 s2", inMemory: true, after: "r"},
		{name: "all in memory", members: "s1 s2 s3", inMemory: true, after: "sss", cost: CostsData},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newFlooredRing(t, c.members, c.floor)
			set(r.inMemory, c.members, c.inMemory)
			for name := range strings.FieldsSeq(c.members) {
				r.silent[name], r.stopping[name] = name[0] == 'd', name[0] == 's'
			}
			r.stop("")
			r.run(2 * stepInterval)
			require.Equal(t, c.after, r.kinds(), "the last step returned: %v", r.err)
			require.LessOrEqual(t, r.Current().Epoch, uint64(3), "one change is enough")
			if r.Current().New.Has(r.driver.Self) {
				cost, wait := r.driver.JudgeStop(r, r.Current(), StopView{Answers: r.PollProgress(r.Current())})
				require.Equal(t, c.cost, cost)
				require.False(t, wait)
			}
		})
	}
}

func TestStopWaitsForSilentMembersDespiteAQuorum(t *testing.T) {
	for name, members := range map[string]string{
		"a partition has healed in part":             "d1 d2 r1 s1 s2 s3 s4",
		"those that stop are a quorum by themselves": "d1 d2 s1 s2 s3 s4",
	} {
		t.Run(name, func(t *testing.T) {
			r := newFlooredRing(t, members, 3)
			set(r.silent, "d1 d2", true)
			set(r.stopping, "s1 s2 s3 s4", true)
			r.stop("")
			view := StopView{Answers: r.PollProgress(r.Current()), Stopped: map[ring.ID]bool{}}
			_, wait := r.driver.JudgeStop(r, r.Current(), view)
			require.True(t, wait)

			for _, id := range r.ids("d1 d2") {
				view.Stopped[id] = true
			}
			_, wait = r.driver.JudgeStop(r, r.Current(), view)
			require.False(t, wait, "members that have said that they stop will not return")
		})
	}
}

func TestLastMemberInMemoryWaitsForJoiner(t *testing.T) {
	r := newFlooredRing(t, "s1", 3)
	r.inMemory["s1"] = true
	r.stop("")
	cost, wait := r.driver.JudgeStop(r, r.Current(), StopView{Answers: r.PollProgress(r.Current()), Outsiders: true})
	require.Equal(t, CostsData, cost)
	require.True(t, wait)
	r.joinWithoutZone("r1")
	r.run(3 * stepInterval)
	require.Equal(t, "r", r.kinds())
}

func TestJoinerReplacesSilentMemberOnlyWithFloor(t *testing.T) {
	for floor, after := range map[int]string{0: "dnrr", 3: "nrr"} {
		r := newFlooredRing(t, "d1 r1 r2", floor)
		r.silent["d1"] = true
		r.joinWithoutZone("n1")
		r.run(3 * stepInterval)
		require.Equal(t, after, r.kinds())
		require.Equal(t, floor == 0, r.Current().Joint(), "only a member that stays is worth waiting for")
	}
}

// A member that is cut off cannot tell which of the others is dead, and its proposal may succeed once the partition has healed.
func TestMemberWithoutAQuorumReplacesNobody(t *testing.T) {
	r := newFlooredRing(t, "c1 d1 r1", 3)
	set(r.silent, "c1 d1", true)
	r.joinWithoutZone("n1")
	r.run(3 * stepInterval)
	require.Equal(t, "cdr", r.kinds())

	r.silent["c1"] = false
	r.run(3 * stepInterval)
	require.Equal(t, "cnr", r.kinds())
}

func TestReapingWithFloor(t *testing.T) {
	for _, c := range []struct {
		members, down string
		floor         int
		soon, later   string
	}{
		{"d1 r1 r2", "d1", 3, "drr", "drr"},
		{"d1 r1 r2 r3", "d1", 3, "rrr", "rrr"},
		{"d1 r1 r2 r3 r4", "d1", 3, "drrrr", "rrrr"},
		{"d1 r1 r2 r3 r4", "d1", 5, "drrrr", "drrrr"},
		{"d1 d2 r1 r2 r3", "d1 d2", 5, "ddrrr", "rrr"},
	} {
		r := newFlooredRing(t, c.members, c.floor)
		set(r.down, c.down, true)
		up := func(m ring.Member) bool { return !r.down[m.Name] }
		require.Equal(t, !strings.Contains(c.soon, "d"), r.driver.AwaitsSpare(r.Current(), up), "only a wait that ends delays readiness: %v", c)
		r.settle()
		require.Equal(t, c.soon, r.kinds(), c)
		r.run(time.Minute)
		require.Equal(t, c.later, r.kinds(), c)
	}
}

// Gossip still reports a member that has just stopped.
func TestNoChangeNeedsMemberThatDidNotAnswer(t *testing.T) {
	r := newFlooredRing(t, "d1 r1 r2", 0)
	r.silent["d1"] = true
	r.driver.Leave()
	r.settle()
	r.expect()
	require.ErrorContains(t, r.err, "would leave a ring of 2 without a quorum")
}

func TestFloorLeavesAttendedMembersAlone(t *testing.T) {
	r := newFlooredRing(t, "d1 r1 r2 r3", 3)
	r.driver.Attended = func(ring.ID) bool { return true }
	r.down["d1"] = true
	r.run(DefaultReapAfter - time.Second)
	require.Equal(t, "drrr", r.kinds())
	require.False(t, r.driver.AwaitsSpare(r.Current(), r.driver.Down.up))
	r.settle()
	require.Equal(t, "rrr", r.kinds())
}
