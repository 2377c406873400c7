package distance

import (
	"slices"
	"time"
)

const (
	// sites is the number of places. Member i is at site i%sites.
	sites = 3
	// victim is the member that is killed. It shares a zone if any member does, it is never etcd's leader,
	// and in the triangle it is the first member's nearest neighbor.
	victim = 1
)

// distance holds the one-way delays between the sites.
type distance struct {
	label
	// opposite[i] is the delay between the two sites other than i.
	opposite [sites]time.Duration
}

var distances = []distance{
	equidistant("40ms", "40 ms", 40*time.Millisecond),
	{label{"triangle", "20, 35 and 50 ms"}, [sites]time.Duration{50 * time.Millisecond, 35 * time.Millisecond, 20 * time.Millisecond}},
	equidistant("5ms", "5 ms", 5*time.Millisecond),
	equidistant("0.5ms", "0.5 ms", 500*time.Microsecond),
}

func equidistant(name, title string, oneWay time.Duration) distance {
	return distance{label{name, title}, [sites]time.Duration{oneWay, oneWay, oneWay}}
}

// between returns the one-way delay between two members.
func (d distance) between(a, b int) time.Duration {
	if a%sites == b%sites {
		return 0
	}
	return d.opposite[sites-a%sites-b%sites] // the numbers of all three sites add up to 3
}

// layout is a number of members and their zones, which are assigned in turn.
type layout struct {
	label
	members int
	zones   []string
}

var layouts = []layout{
	{label{"3", "3 members"}, 3, nil},
	{label{"2+2+1", "2+2+1 members"}, 5, []string{"x", "y", "z"}},
}

// state says whether the victim is down.
type state struct {
	label
	down bool
}

var states = []state{{label{"up", "all up"}, false}, {label{"down", "one down"}, true}}

// scenario is the condition under which one table of results is measured.
type scenario struct {
	distance distance
	layout   layout
	state    state
}

func (s scenario) String() string {
	return s.distance.title + ", " + s.layout.title + ", " + s.state.title
}

// live returns the members that are up.
func (s scenario) live() (members []int) {
	for i := range s.layout.members {
		if !s.state.down || i != victim {
			members = append(members, i)
		}
	}
	return members
}

// delaysFrom returns the sorted one-way delays from a member to all live members, itself included.
func (s scenario) delaysFrom(member int) (delays []time.Duration) {
	for _, other := range s.live() {
		delays = append(delays, s.distance.between(member, other))
	}
	slices.Sort(delays)
	return delays
}

// roundTrip returns the time that a member needs to hear back from the nearest majority. It is the unit of
// that member's results.
func (s scenario) roundTrip(member int) time.Duration {
	return 2 * s.delaysFrom(member)[s.layout.members/2]
}

// paired reports whether another live member is at the same site.
func (s scenario) paired(member int) bool { return s.delaysFrom(member)[1] == 0 }
