package costsim

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// The kinds of caller. Each is a column of the table.
const (
	member        = "member"
	memberOneDown = "one down"
	pair          = "member of a pair"
	pairOneDown   = "one down elsewhere"
	pairZoneDown  = "other pair down"
	survivor      = "its partner down"
	lone          = "lone member"
	loneOneDown   = "lone, one down"
	client        = "client in a zone"
	farClient     = "client elsewhere"
)

// layout is a ring whose members are spread over three zones, which are equally far apart.
type layout struct {
	name    string
	members int
	columns []string
	noVotes bool
}

var (
	three     = &layout{name: "3 members", members: 3, columns: []string{member, memberOneDown, client, farClient}}
	five      = &layout{name: "2+2+1 members", members: 5, columns: []string{pair, pairOneDown, pairZoneDown, survivor, lone, loneOneDown, client, farClient}}
	seven     = &layout{name: "3+2+2 members, which do not all own every key", members: 7, columns: []string{member, client}}
	byIntents = &layout{name: "3 members whose transactions use intents", members: 3, columns: []string{member, memberOneDown}, noVotes: true}
	layouts   = []*layout{three, five, seven, byIntents}
)

// delays holds the durations of a simulation.
type delays struct {
	// near and far are the round-trip times within a zone and between zones.
	near, far time.Duration
	sync      time.Duration
}

var (
	// slowLinks makes a latency count the round trips between zones, and slowDisks the syncs in a row.
	slowLinks = delays{near: 20 * time.Microsecond, far: 80 * time.Millisecond, sync: time.Microsecond}
	slowDisks = delays{near: 2 * time.Microsecond, far: 4 * time.Microsecond, sync: time.Millisecond}
)

// open returns an idle ring. It has a client in the first zone, and one outside of all zones.
func (l *layout) open(t *testing.T, d delays, seed uint64) *Ring {
	t.Helper()
	zones := []string{"a", "b", "c"}
	cfg := Config{Members: l.members, Clients: []string{"a", "elsewhere"}, Zones: zones, NoVotes: l.noVotes, Fence: fence, Sync: d.sync, Seed: seed}
	cfg.Delay = func(from, to ring.Member) time.Duration {
		if from.Zone == to.Zone {
			return d.near / 2
		}
		return d.far / 2
	}
	return newRing(t, cfg)
}

// outages returns the sets of members that are down in turn: none, each member, and each pair. It omits those
// for which the layout has no column.
func (l *layout) outages(r *Ring) [][]int {
	outages := [][]int{nil}
	for i := range r.members {
		outages = append(outages, []int{i})
		if zone := zoneOf(r, i); len(zone) == 2 && zone[0] == i {
			outages = append(outages, zone)
		}
	}
	return slices.DeleteFunc(outages, func(down []int) bool {
		for caller := range r.nodes {
			if l.column(r, caller, down) != "" {
				return false
			}
		}
		return true
	})
}

// zoneOf returns the members in the zone of a node.
func zoneOf(r *Ring, node int) (members []int) {
	for i, m := range r.members {
		if m.info.Zone == r.nodes[node].info.Zone {
			members = append(members, i)
		}
	}
	return members
}

// column returns the column of a caller during an outage, or "" if the layout has none for it.
func (l *layout) column(r *Ring, caller int, down []int) string {
	zone := zoneOf(r, caller)
	var byOutage [3]string // by the number of members that are down
	switch {
	case slices.Contains(down, caller):
	case caller == l.members+1:
		byOutage[0] = farClient
	case caller == l.members:
		byOutage[0] = client
	case l != five:
		byOutage = [3]string{member, memberOneDown}
	case len(zone) == 1:
		byOutage = [3]string{lone, loneOneDown}
	case len(down) == 1 && slices.Contains(zone, down[0]):
		byOutage[1] = survivor
	default:
		byOutage = [3]string{pair, pairOneDown, pairZoneDown}
	}
	if column := byOutage[len(down)]; slices.Contains(l.columns, column) {
		return column
	}
	return ""
}

// count is the cost of an operation.
type count struct {
	trips           float64 // rounded to halves
	syncs, messages int
}

func (c count) String() string { return fmt.Sprintf("%g / %d / %d", c.trips, c.syncs, c.messages) }

// place is a cell of a layout's table.
type place struct{ op, column string }

// counts holds the highest counts of the operations in a layout.
type counts map[place]count

// count runs every operation at every node during every outage.
func (l *layout) count(t *testing.T) counts {
	all := counts{}
	outages := l.outages(l.open(t, slowLinks, 0))
	for _, op := range operations {
		for _, down := range outages {
			if op.crashes && (len(down) > 0 || l != three && l != five) {
				continue
			}
			l.sample(t, slowLinks, op, down, func(column string, took time.Duration, messages int) {
				c := all[place{op.name, column}]
				c.trips, c.messages = max(c.trips, math.Round(2*float64(took)/float64(slowLinks.far))/2), max(c.messages, messages)
				all[place{op.name, column}] = c
			})
			if op.crashes { // timeouts dominate its latency
				continue
			}
			l.sample(t, slowDisks, op, down, func(column string, took time.Duration, _ int) {
				c := all[place{op.name, column}]
				c.syncs = max(c.syncs, int(took/slowDisks.sync))
				all[place{op.name, column}] = c
			})
		}
	}
	return all
}

// sample runs an operation at each node that has a column, once with each member as the primary of its key.
// It records the latency, and the messages until the ring is idle again.
func (l *layout) sample(t *testing.T, d delays, op operation, down []int, record func(column string, took time.Duration, messages int)) {
	open := func() *Ring {
		r := l.open(t, d, 0)
		for _, m := range down {
			r.Stop(m)
		}
		return r
	}
	r := open()
	for caller := range r.nodes {
		column := l.column(r, caller, down)
		for primary := 0; column != "" && primary < l.members; primary++ {
			if op.crashes {
				r = open()
			}
			s := &sample{Ring: r, t: t, caller: caller, other: (primary + 1) % l.members, key: keyAt(r, primary, fmt.Sprint(caller, "/", primary))}
			if op.crashes {
				s.other = primary
			}
			for s.other == caller || slices.Contains(down, s.other) {
				s.other = (s.other + 1) % l.members
			}
			r.Idle(rest)
			counted := op.prepare(s)
			if !op.crashes {
				r.AdvanceMarks()
				r.Run()
			}
			var took time.Duration
			var err error
			r.Go(caller, func(c Caller) {
				began := c.Now()
				err = counted(c)
				took = c.Now() - began
			})
			messages := Total(r.Run()).Messages / 2
			require.NoError(t, err, "%s, %s, %s", l.name, op.name, column)
			record(column, took, messages)
		}
	}
}

// keyAt returns a key with the given prefix whose primary is the given member.
func keyAt(r *Ring, primary int, prefix string) string {
	for i := 0; ; i++ {
		if key := fmt.Sprintf("%s/%d.", prefix, i); primaryOf(r, key) == primary {
			return key
		}
	}
}

// table formats the counts of a layout.
func (l *layout) table(all counts) string {
	table := measure.Table{append([]string{""}, l.columns...)}
	for _, op := range operations {
		row := []string{op.name}
		for _, column := range l.columns {
			switch c, ok := all[place{op.name, column}]; {
			case !ok:
				row = append(row, "-")
			case op.crashes:
				row = append(row, fmt.Sprintf("%g / - / %d", c.trips, c.messages))
			default:
				row = append(row, c.String())
			}
		}
		table.Add(row...)
	}
	return l.name + "\n\n" + table.Text()
}

const legend = `Round trips between zones / syncs in a row / messages, for the worst caller and key of each kind.
The messages include those that follow the reply to the caller. TestCosts writes this file if -update is set.
`

// TestCosts counts the round trips, syncs and messages of each operation. It compares them with
// the goals, which -update does not change, and with testdata/costs.txt and integration/bench/results.md.
func TestCosts(t *testing.T) {
	if partial() {
		counted := three.count(t)
		checkGoals(t, three, counted)
		checkPart(t, "testdata/costs.txt", three.table(counted))
		return
	}
	all := map[*layout]counts{}
	tables := []string{legend}
	for _, l := range layouts {
		all[l] = l.count(t)
		checkGoals(t, l, all[l])
		tables = append(tables, l.table(all[l]))
	}
	checkFile(t, "testdata/costs.txt", strings.Join(tables, "\n"))
	checkPage(t, roundTripTable(all))
}
