package webui

import (
	"net/http"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// backupsView lists who saves snapshots, with the newest snapshot first.
type backupsView []ringadmin.SnapshotSchedule

func (v *request) backups() error { return v.show(http.StatusOK, "backups", "Backups", nil) }

// Backups returns the ring's snapshot schedules.
func (f *frame) Backups() backupsView {
	if f.status.Snapshots == nil {
		return nil
	}
	return *f.status.Snapshots
}

// Overdue reports whether any schedule is overdue.
func (b backupsView) Overdue() bool {
	return slices.ContainsFunc(b, func(s ringadmin.SnapshotSchedule) bool { return s.Overdue })
}

// IsDown reports whether a schedule is that of a member that does not answer.
func (f *frame) IsDown(s ringadmin.SnapshotSchedule) bool {
	return !s.Command && slices.Contains(f.downMembers(), s.Name)
}

// BackupsHeadline says whether the ring is backed up.
func (f *frame) BackupsHeadline() string {
	b, increments := f.Backups(), f.Increments()
	switch {
	case len(b) == 0:
		return "No snapshots are scheduled."
	case b.Overdue():
		return "A snapshot is overdue."
	case b[0].Last.Time.IsZero():
		return "No snapshot has been saved yet."
	case increments != nil && !increments.Through.IsZero() && !increments.Overdue && increments.Error == "":
		unsaved := time.Duration(max(increments.UnsavedSeconds, 1) * float64(time.Second))
		return "All writes older than " + formatDuration(unsaved) + " are saved."
	}
	return "The last snapshot was saved " + b.Ago(b[0].Last.Time) + "."
}

// Ago formats the time since t.
func (backupsView) Ago(t time.Time) string { return formatDuration(time.Since(t)) + " ago" }

// Increments describes the ring's increments, or is nil.
func (f *frame) Increments() *ringadmin.IncrementStatus { return f.status.Increments }

// IncrementsText says what can be restored from them.
func (f *frame) IncrementsText() string { return backup.SummarizeIncrements(f.status.Increments) }

// IsStandby reports whether the ring is a standby.
func (f *frame) IsStandby() bool { return f.status.Standby != nil }
