package distance

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// result is the latency of one operation at one member.
type result struct {
	scenario, column, operation string
	median                      time.Duration
	// roundTrip is the member's round trip to the nearest majority.
	roundTrip time.Duration
}

func (r result) trips() float64 { return float64(r.median) / float64(r.roundTrip) }

func (r result) String() string {
	return fmt.Sprintf("%.1f (%s ms)", r.trips(), measure.Number(measure.Millis(r.median)))
}

// columns returns the titles of a system's columns. Members that are expected to differ have separate ones:
// first etcd's leader or the ring's members with a live neighbor in their zone, then the others.
func columns(sys system, l layout) []string {
	switch {
	case sys.hasLeader:
		return []string{sys.title + ", leader", sys.title + ", follower"}
	case l.zones != nil:
		return []string{sys.title + ", in a pair", sys.title + ", alone"}
	}
	return []string{sys.title}
}

// columnOf returns the title of the column that a member's results belong to.
func columnOf(sys system, s scenario, member, leader int) string {
	titles := columns(sys, s.layout)
	if member == leader || !sys.hasLeader && s.paired(member) {
		return titles[0]
	}
	return titles[len(titles)-1]
}

// writeTables writes a Markdown table for each scenario that has results, and then the notes.
func (b *bench) writeTables(out io.Writer) {
	for _, dist := range b.distances {
		for _, l := range b.layouts {
			for _, st := range b.states {
				s := scenario{dist, l, st}
				if slices.ContainsFunc(b.results, func(r result) bool { return r.scenario == s.String() }) {
					fmt.Fprint(out, "\n", b.table(s).Markdown())
				}
			}
		}
	}
	for _, note := range b.notes {
		fmt.Fprintf(out, "\n%s\n", note)
	}
}

func (b *bench) table(s scenario) measure.Table {
	header := []string{s.String()}
	for _, sys := range b.systems {
		header = append(header, columns(sys, s.layout)...)
	}
	t := measure.Table{header}
	for _, op := range b.operations {
		cells := []string{op.title}
		for _, column := range header[1:] {
			cells = append(cells, b.slowest(s.String(), column, op.name))
		}
		t.Add(cells...)
	}
	return t
}

// slowest formats the result with the most round trips among a column's members. It returns an empty string
// if there is none.
func (b *bench) slowest(scenario, column, operation string) (cell string) {
	most := 0.0
	for _, r := range b.results {
		if r.scenario == scenario && r.column == column && r.operation == operation && r.trips() > most {
			most, cell = r.trips(), r.String()
		}
	}
	return cell
}
