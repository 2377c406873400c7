package migrate

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// ownSnapshot is the format that a Revert reads.
const ownSnapshot = "snapshot"

// An Action is what a Revert does to a key that differs from the snapshot.
type Action string

// The actions. Keep is for a key that the snapshot lacks, Skip for one that a session holds, and Denied
// for one that may not be read, which only a dry run gets past. Spare is for a changed key with OnlyMissing.
const (
	Create    Action = "create"
	Overwrite Action = "overwrite"
	Delete    Action = "delete"
	Keep      Action = "keep"
	Spare     Action = "spare"
	Skip      Action = "skip"
	Denied    Action = "denied"
)

// A Change is an action on a key.
type Change struct {
	Action Action `json:"action"`
	Key    string `json:"key"`
	// Outcome is set only if the revert has failed.
	Outcome Outcome `json:"outcome,omitzero"`
}

// Revert returns some keys of a serving backend to their values in a snapshot of a ring. Each write is conditional
// on the version that was compared.
type Revert struct {
	// Backend, Path, Content, Selection, DryRun, Timeout, Show, Confirm and Filtered are as in Import.
	Backend backend.Backend
	Path    string
	Content func() io.Reader
	Selection
	DryRun   bool
	Timeout  time.Duration
	Show     func(Progress)
	Confirm  func(ctx context.Context, changes func(prefix string) bool) error
	Filtered func() bool
	// Delete deletes the selected keys that the snapshot lacks.
	Delete bool
	// OnlyMissing overwrites no key.
	OnlyMissing bool
}

// RevertReport reports what a Revert has planned.
type RevertReport struct {
	Snapshot *snapfile.Info `json:"snapshot"`
	// Changes are in key order. Applied is set once all of them have been made. If the revert has failed, they are
	// only those that it has made or may have made.
	Changes   []Change `json:"changes"`
	Applied   bool     `json:"applied"`
	Unchanged int      `json:"unchanged"`
	// Refused lists the keys that the backend cannot store.
	Refused Problems `json:"refused"`
}

// Run performs the revert. The report is never nil, and Run can be repeated after any error.
func (r *Revert) Run(ctx context.Context) (*RevertReport, error) {
	report := &RevertReport{Changes: []Change{}}
	m := &Import{Backend: r.Backend, Path: r.Path, Content: r.Content, Selection: r.Selection, DryRun: r.DryRun, Timeout: r.Timeout, Show: r.Show}
	m.Confirm, m.Filtered = r.Confirm, r.Filtered
	read := func(in input, take entryFunc) error { return r.read(in, report, take) }
	plan := func(ctx context.Context) error { return r.plan(ctx, m, report) }
	imported, err := m.run(ctx, format{name: ownSnapshot, read: read}, m.read, plan, m.confirm, m.write, m.deleteOthers)
	report.Refused, report.Applied = imported.Refused, err == nil && !r.DryRun
	if err != nil {
		report.Changes = []Change{}
		m.forEachOutcome(func(c Change) { report.Changes = append(report.Changes, c) })
	}
	slices.SortFunc(report.Changes, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	return report, err
}

// read passes the selected keys to take.
func (r *Revert) read(in input, report *RevertReport, take entryFunc) error {
	f, err := in.open()
	if err != nil {
		return err
	}
	defer f.Close() // read-only
	var stopped error
	_, err = snapfile.Read(f, func(info *snapfile.Info) error {
		report.Snapshot = info
		if info.HoldsChanges() {
			return snapfile.ErrIncrement
		}
		if !strings.HasPrefix(r.Only, info.Prefix) {
			return fmt.Errorf("it holds only the keys under %q; select keys within that prefix", info.Prefix)
		}
		return nil
	}, func(e *jsonl.Entry) error {
		if !e.Record && r.selects(e.Key) {
			stopped = take(&Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, Expires: e.Expires})
		}
		return stopped
	})
	if err != nil && stopped == nil {
		return fmt.Errorf("%s: %w", in.path, err)
	}
	return stopped
}

// plan decides what m writes and deletes. Snapshots have no sessions, so it leaves their keys alone.
func (r *Revert) plan(ctx context.Context, m *Import, report *RevertReport) error {
	if len(m.items) == 0 { // with the wrong snapshot, Delete would remove every selected key
		return fmt.Errorf("%s has no key that matches %q; check the name, or use another snapshot", r.Path, r.Only)
	}
	if _, err := m.survey(ctx); err != nil {
		return err
	}
	if !r.DryRun {
		if err := m.refuseDenied(); err != nil {
			return err
		}
	}
	add := func(a Action, key string) { report.Changes = append(report.Changes, Change{Action: a, Key: key}) }
	for i := range m.items {
		it := &m.items[i]
		switch {
		case it.equal:
			report.Unchanged++
		case it.held:
			add(Skip, it.key)
			it.equal = true
		case it.denied:
			add(Denied, it.key)
		case r.OnlyMissing && it.action() == Overwrite:
			add(Spare, it.key)
			it.equal = true
		default:
			add(it.action(), it.key)
			m.report.Written++
		}
	}
	err := m.forEachExtra(ctx, func(key string) error {
		if len(report.Changes) >= m.limit {
			return fmt.Errorf("more than %d keys differ; select fewer, or restore the whole snapshot", m.limit)
		}
		if !r.Delete {
			add(Keep, key)
			return nil
		}
		switch e, err := m.get(ctx, key); {
		case err != nil || e == nil:
			return err
		case e.Session != "":
			add(Skip, key)
		default:
			add(Delete, key)
			m.extras = append(m.extras, extraKey{key: key, index: e.ModifyIndex})
		}
		return nil
	})
	m.report.Deleted = len(m.extras)
	return err
}
