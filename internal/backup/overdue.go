package backup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// overdueGrace is allowed beyond two intervals, so that a slow save does not make a very short interval overdue.
const overdueGrace = 5 * time.Second

// group is the entries that share a schedule: all nodes, or one command.
type group []*ringadmin.SnapshotSchedule

// groupsOf returns the groups. Within each, the entries keep their order.
func groupsOf(all schedules) (groups []group) {
	var nodes group
	for i := range all {
		if all[i].Command {
			groups = append(groups, group{&all[i]})
		} else {
			nodes = append(nodes, &all[i])
		}
	}
	if nodes != nil {
		groups = slices.Insert(groups, 0, nodes)
	}
	return groups
}

// markOverdue marks the groups that have existed for two intervals, and have neither saved nor found the ring empty
// in that time.
func markOverdue(all schedules, now time.Time) {
	for _, g := range groupsOf(all) {
		saved, established := false, false
		for _, s := range g {
			// A time far in the future comes from a wrong clock, and must not hide a failure.
			recent := func(t time.Time) bool { return now.Sub(t).Abs() <= 2*s.Interval()+overdueGrace }
			saved = saved || recent(s.Last.Time) || recent(s.FoundEmpty)
			established = established || !recent(s.Since)
		}
		for _, s := range g {
			s.Overdue = established && !saved
		}
	}
}

// markStandby marks the nodes that leave the saving to another. The newest snapshot must come first.
func markStandby(all schedules) {
	for _, g := range groupsOf(all) {
		for _, s := range g[1:] {
			s.Standby = !g[0].Last.Time.IsZero()
		}
	}
}

// Diagnose returns a problem for each overdue schedule in the result of Registry.Schedules, and a warning for
// each failure that has not made one overdue.
func Diagnose(all []ringadmin.SnapshotSchedule) (found []problem.Problem) {
	for _, g := range groupsOf(all) {
		var names []string
		var failing group
		for _, s := range g {
			names = append(names, author(s))
			if s.Error != "" {
				failing = append(failing, s)
			}
		}
		switch {
		case !g[0].Overdue:
			for _, s := range failing {
				found = append(found, problem.SnapshotFailing.About(author(s),
					"scheduled snapshots have an error at %s: %s", author(s), s.Error))
			}
		case len(failing) > 0:
			found = append(found, problem.SnapshotOverdue.About(g.subject(),
				"a snapshot is overdue (%s). It fails at %s: %s", g.summary(), author(failing[0]), failing[0].Error))
		default:
			found = append(found, problem.SnapshotOverdue.About(g.subject(), "a snapshot is overdue (%s). Check %s; "+
				"if one is gone for good, run chord-plugin snapshot forget NAME", g.summary(), strings.Join(names, ", ")))
		}
	}
	return found
}

// subject is empty for the group of all nodes, whose members and order change.
func (g group) subject() string {
	if g[0].Command {
		return author(g[0])
	}
	return ""
}

// Summarize describes the last good snapshot of each schedule in the result of Registry.Schedules.
func Summarize(all []ringadmin.SnapshotSchedule) (lines []string) {
	for _, g := range groupsOf(all) {
		line := g.summary()
		if file := g[0].Last.File; file != "" {
			line += ": " + file
		}
		if oldest := g[0].Oldest; !oldest.IsZero() {
			line += "; back to " + formatTime(oldest)
		}
		if g.waitsForKeys() {
			line += "; nothing is saved while the ring has no keys"
		}
		lines = append(lines, line)
	}
	return lines
}

func (g group) waitsForKeys() bool {
	failed := slices.ContainsFunc(g, func(s *ringadmin.SnapshotSchedule) bool { return s.Error != "" })
	return !g[0].FoundEmpty.IsZero() && !g[0].Overdue && !failed
}

func (g group) summary() string {
	s := g[0]
	every := "every " + printable.Duration(s.Interval())
	if s.Last.Time.IsZero() {
		return every + ", none saved yet"
	}
	return fmt.Sprintf("%s, last saved %s by %s", every, formatTime(s.Last.Time), author(s))
}

func author(s *ringadmin.SnapshotSchedule) string {
	if s.Command {
		return "the command on " + s.Name
	}
	return s.Name
}

// DiagnoseTargets is Diagnose for a standby ring, in which nothing is due.
func DiagnoseTargets(all []ringadmin.SnapshotSchedule) []problem.Problem {
	all = slices.Clone(all)
	for i := range all {
		all[i].Overdue = false
	}
	return Diagnose(all)
}
