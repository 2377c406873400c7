package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// Increments are overdue after overdueSteps intervals, in which another node can take over, and incrementGrace.
const (
	overdueSteps   = takeoverSteps + 2
	incrementGrace = time.Minute
)

func overdueAfter(interval time.Duration) time.Duration {
	return overdueSteps*interval + incrementGrace
}

func savesIncrements(s ringadmin.SnapshotSchedule) bool { return s.IncrementSeconds > 0 }

// SetIncrementError sets what this node's entry says about its last attempt to save an increment.
func (r *Registry) SetIncrementError(err error) {
	text := ""
	if err != nil {
		text = clip(err.Error())
	}
	r.incrementError.Store(text)
}

// refreshHead reads the end of the chain, if any node saves increments.
func (r *Registry) refreshHead(ctx context.Context) {
	if !slices.ContainsFunc(r.Schedules(), savesIncrements) {
		return
	}
	h, err := readHead(ctx, r.Jobs)
	if err == nil { // Otherwise the last copy becomes overdue.
		r.head.Store(&h)
	}
}

// Increments describes the chain as last read. It returns nil if no node saves increments, and does not block.
func (r *Registry) Increments() *ringadmin.IncrementStatus {
	all, h := r.Schedules(), r.head.Load()
	i := slices.IndexFunc(all, savesIncrements)
	if i < 0 || h == nil {
		return nil
	}
	status := &ringadmin.IncrementStatus{IntervalSeconds: all[i].IncrementSeconds, Oldest: h.Oldest.UTC(), Through: h.Through.UTC()}
	safe := slices.MaxFunc([]time.Time{h.Through, all[0].Last.Time, all[i].FoundEmpty}, time.Time.Compare)
	if safe.IsZero() {
		safe = all[i].Since
	}
	unsaved := time.Since(safe).Abs() // A time in the future comes from a wrong clock, and must not hide a failure.
	status.UnsavedSeconds = unsaved.Round(time.Second).Seconds()
	// A chain that has never begun is no problem, or it would stop the rollout of the setting.
	status.Overdue = !h.Through.IsZero() && unsaved > overdueAfter(seconds(status.IntervalSeconds))

	failing := slices.IndexFunc(all, func(s ringadmin.SnapshotSchedule) bool { return s.IncrementError != "" })
	switch {
	case !all[i].FoundEmpty.IsZero():
	case h.Broken != "":
		status.Error = "they wait for a new snapshot, because " + h.Broken
	case failing >= 0 && unsaved > takeoverSteps*seconds(status.IntervalSeconds):
		status.Error = fmt.Sprintf("they fail at %s: %s", all[failing].Name, all[failing].IncrementError)
	}
	return status
}

func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

// DiagnoseIncrements returns a problem or a warning if the result of Registry.Increments calls for one.
func DiagnoseIncrements(s *ringadmin.IncrementStatus) []problem.Problem {
	if s == nil || !s.Overdue && s.Error == "" {
		return nil
	}
	if !s.Overdue {
		return []problem.Problem{problem.IncrementFailing.New("increments are delayed: %s", s.Error)}
	}
	cause := s.Error
	if cause == "" {
		cause = "check the nodes with snapshot_increment, and their snapshot_dir"
	}
	return []problem.Problem{problem.IncrementOverdue.New("no increments have been saved since %s; %s", formatTime(s.Through), cause)}
}

// SummarizeIncrements says what can be restored, according to the result of Registry.Increments.
func SummarizeIncrements(s *ringadmin.IncrementStatus) string {
	if s == nil {
		return ""
	}
	text := "every " + printable.Duration(seconds(s.IntervalSeconds))
	if s.Through.IsZero() {
		return text + ", beginning with the next snapshot"
	}
	text += fmt.Sprintf(", saved through %s (%v unsaved)", formatTime(s.Through), seconds(s.UnsavedSeconds))
	if !s.Oldest.IsZero() {
		text += ", back to " + formatTime(s.Oldest)
	}
	return text
}

func formatTime(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
