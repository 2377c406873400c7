package ringadmin

import "time"

// SnapshotSchedule describes a node with the setting snapshot_dir, or a command that saves snapshots
// periodically. The nodes of a ring take turns, so they are overdue only if none of them has saved.
type SnapshotSchedule struct {
	// Name is the name of the node or, if Command is set, of the machine on which the command runs.
	Name    string `json:"name"`
	Command bool   `json:"command,omitempty"`
	// Target is the path or URL at which the snapshots are stored. It is empty if unknown.
	Target          string  `json:"target,omitempty"`
	IntervalSeconds float64 `json:"interval_seconds"`
	// Since is when the ring learned of the schedule.
	Since time.Time `json:"since,omitzero"`
	// Last is the last snapshot that was stored and verified, or zero.
	Last SavedSnapshot `json:"last,omitzero"`
	// Error says why the latest attempt to use the target failed, or is empty if it succeeded.
	Error string `json:"error,omitempty"`
	// Overdue reports that no snapshot has been saved for two intervals.
	Overdue bool `json:"overdue,omitempty"`
	// FoundEmpty is when the schedule last saved nothing because the ring had no keys, or zero if it has saved since.
	FoundEmpty time.Time `json:"found_empty,omitzero"`
	// Standby reports that another node has saved the newest snapshot. This one takes over if that one fails.
	Standby bool `json:"standby,omitempty"`
	// IncrementSeconds is the node's setting snapshot_increment, or 0. IncrementError is like Error, for increments.
	IncrementSeconds float64 `json:"increment_seconds,omitempty"`
	IncrementError   string  `json:"increment_error,omitempty"`
	// Keep, KeepDays and Recipients are the node's settings snapshot_keep, snapshot_keep_days and snapshot_recipients. The
	// last is sorted, and separated by spaces. All are zero for a command, and for a node before 0.7.0.
	Keep       int    `json:"keep,omitempty"`
	KeepDays   int    `json:"keep_days,omitempty"`
	Recipients string `json:"recipients,omitempty"`
	// Oldest is the time of the oldest snapshot that remained after the node had saved Last, or zero.
	Oldest time.Time `json:"oldest,omitzero"`
}

// Interval returns the time between two snapshots.
func (s SnapshotSchedule) Interval() time.Duration {
	return time.Duration(s.IntervalSeconds * float64(time.Second))
}

// SavedSnapshot describes a stored snapshot. One that a version before 0.4.0 has saved has only its Time.
type SavedSnapshot struct {
	Time time.Time `json:"time"`
	// File is the path or URL of the snapshot.
	File      string `json:"file,omitempty"`
	Keys      int    `json:"keys,omitempty"`
	Encrypted bool   `json:"encrypted,omitempty"`
}

// IncrementStatus describes the increments that a ring saves between its snapshots.
type IncrementStatus struct {
	IntervalSeconds float64 `json:"interval_seconds"`
	// Oldest is the time of the oldest increment. Every write that was acknowledged before Through has been saved. Both are
	// zero until the first snapshot.
	Oldest  time.Time `json:"oldest,omitzero"`
	Through time.Time `json:"through,omitzero"`
	// UnsavedSeconds is at least the period whose writes would be lost with the ring.
	UnsavedSeconds float64 `json:"unsaved_seconds"`
	// Overdue reports that this period exceeds four intervals and a minute.
	Overdue bool `json:"overdue,omitempty"`
	// Error says why increments are delayed, if that is known.
	Error string `json:"error,omitempty"`
}
