package proximity

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// window is the number of recent samples whose minimum estimates a round-trip time. Load can only delay
	// a ping, so the minimum reflects the distance. An average would make the members that a node reads
	// from look farther than the idle ones, and the order would flap.
	window = 16
	// minSamples is the number of samples that the first estimate needs.
	minSamples = 5
)

// farther reports whether round-trip time b is clearly longer than a.
func farther(a, b time.Duration) bool { return b > a+a/4+2*time.Millisecond }

// moved reports whether an estimate should follow a new minimum. The tolerance keeps an estimate that is
// close to the limit of farther from crossing it back and forth. It is small enough that two estimates of
// the same round-trip time stay equally near.
func moved(estimate, minimum time.Duration) bool {
	return (minimum - estimate).Abs() > minimum/10+time.Millisecond/2
}

// Member is what a node knows about another member.
type Member struct {
	Node ring.Node
	// Zone is empty if the member has none.
	Zone string
	// RTT is the round-trip time of the latest ping, or 0 if there is none. The same value in consecutive
	// updates counts as one sample.
	RTT time.Duration
}

// Tracker turns a series of measurements into distances. The zero value is ready to use. It is not safe for
// concurrent use.
type Tracker struct {
	links map[ring.Node]*link
}

// link holds the measurements for one member.
type link struct {
	zone     string
	samples  [window]time.Duration // newest first
	count    int
	estimate time.Duration // 0 until there are minSamples
}

func (l *link) add(rtt time.Duration) {
	if rtt <= 0 || rtt == l.samples[0] {
		return
	}
	copy(l.samples[1:], l.samples[:])
	l.samples[0] = rtt
	if l.count = min(l.count+1, window); l.count < minSamples {
		return
	}
	if minimum := slices.Min(l.samples[:l.count]); l.estimate == 0 || moved(l.estimate, minimum) {
		l.estimate = minimum
	}
}

// Update records the latest measurements and returns the members' distances from a node in zone, which may
// be empty. It returns nil if all members are equally near. Members that are not listed are forgotten.
func (t *Tracker) Update(zone string, members []Member) register.Distances {
	t.record(members)
	tiers, typical := t.tiers(), t.typicalRTTs()
	distances := make(register.Distances, len(members))
	differ := false
	for _, m := range members {
		rtt := t.links[m.Node].estimate
		if rtt == 0 { // a new member, or one that this node reaches only through others
			rtt = typical.in(m.Zone)
		}
		distance, _ := slices.BinarySearch(tiers, rtt)
		if zone != "" && m.Zone != zone {
			distance += len(tiers) + 1
		}
		distances[m.Node] = distance
		differ = differ || distance != distances[members[0].Node]
	}
	if !differ {
		return nil
	}
	return distances
}

func (t *Tracker) record(members []Member) {
	links := make(map[ring.Node]*link, len(members))
	for _, m := range members {
		l := t.links[m.Node]
		if l == nil || l.zone != m.Zone { // the samples of a member that has moved are void
			l = &link{zone: m.Zone}
		}
		l.add(m.RTT)
		links[m.Node] = l
	}
	t.links = links
}

// tiers splits the estimates into groups of equally near members, and returns the longest round-trip time
// of each group in ascending order. It splits at gaps, because fixed limits could separate similar times.
func (t *Tracker) tiers() (limits []time.Duration) {
	var rtts []time.Duration
	for _, l := range t.links {
		if l.estimate != 0 {
			rtts = append(rtts, l.estimate)
		}
	}
	slices.Sort(rtts)
	for i, rtt := range rtts {
		if i == len(rtts)-1 || farther(rtt, rtts[i+1]) {
			limits = append(limits, rtt)
		}
	}
	return limits
}

// zoneRTTs holds the sorted estimates of each zone's members. The empty zone holds those of all members.
type zoneRTTs map[string][]time.Duration

func (t *Tracker) typicalRTTs() zoneRTTs {
	byZone := zoneRTTs{}
	for _, l := range t.links {
		if l.estimate == 0 {
			continue
		}
		byZone[""] = append(byZone[""], l.estimate)
		if l.zone != "" {
			byZone[l.zone] = append(byZone[l.zone], l.estimate)
		}
	}
	for _, rtts := range byZone {
		slices.Sort(rtts)
	}
	return byZone
}

// in returns the median round-trip time to a zone, or else to all members, or else 0.
func (z zoneRTTs) in(zone string) time.Duration {
	rtts := z[zone]
	if len(rtts) == 0 {
		rtts = z[""]
	}
	if len(rtts) == 0 {
		return 0
	}
	return rtts[(len(rtts)-1)/2]
}
