package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// NodeLedger and CommandLedger name the ledgers that a ring's nodes, and its commands, share. See Scope.
	NodeLedger    = "snapshot-files"
	CommandLedger = "snapshot-command-files"
	// maxRuns bounds a ledger. A run ends with a restart, a failure or a takeover, and leaves the ledger with its
	// last file. The files of a run that is evicted are never deleted, but reported. A full ledger must fit in a
	// request to the HTTP API.
	maxRuns = 2048
	// evictedTag is the tag of an entry that is no run. Its Tried is the latest of all evicted runs. It is too short
	// to be in a file's name, and its Order of 0 puts it first.
	evictedTag = "evicted"
)

// Ledger is a writer's access to the ring's record of the files that its schedules have written and verified.
// Neither a name nor the contents could tell that: a copy of the ring has the same ID, and an upload is visible
// before it is verified.
type Ledger struct {
	Jobs Jobs
	// Job is NodeLedger or CommandLedger.
	Job string
	// Writer is the name of the node, or of the command's machine.
	Writer string
	// Interval is set by a writer whose schedule forgets its last save in a restart. The writer's first file is then
	// an extra one if the target has a regular file from within this time.
	Interval time.Duration

	// limit replaces maxRuns in tests.
	limit int

	// mu is not held while the store is in use, where a save may hang.
	mu sync.Mutex
	// ringID is the ring that the remaining fields belong to. A command's address may come to lead to another.
	ringID string
	// tag identifies the writer's current run.
	tag string
	// hasSaved is set once the writer has verified a file.
	hasSaved bool
	// unsent holds the changes that the ring lacks, because a write has failed.
	unsent runs
}

// attempt is the saving of one file.
type attempt struct {
	stamp string
	run   run
	// all is the ledger as last seen.
	all runs
}

// begin records an attempt, so that its file is deleted one day even if the writer crashes. files lists the
// target if listed is set.
func (l *Ledger) begin(ctx context.Context, ringID, target, stamp string,
	files []fileName, listed bool,
) (*attempt, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ringID != ringID {
		l.ringID, l.tag, l.hasSaved, l.unsent = ringID, "", false, nil
	}
	inherited, err := l.inherited(ctx, files)
	if err != nil {
		return nil, err
	}
	a, here := &attempt{stamp: stamp}, place{Writer: shortHash(l.Writer), Target: shortHash(target)}
	a.all, err = l.change(ctx, func(all runs) (changed runs, _ []string) {
		if _, known := all.owner(fileName{stamp: inherited}); inherited != "" && !known {
			changed = runs{{Order: all.nextOrder(), Last: inherited, Tried: inherited}}
			all = all.with(changed[0])
		}
		own := all.own(files)
		extra := turnOf(ctx).extra || l.isEarlyRestart(stamp, own)
		a.run = all.next(l.tag, here, stamp, own, listed, extra)
		return append(changed, a.run), nil
	})
	if a.all == nil {
		return nil, err
	}
	l.tag = a.run.Tag
	return a, nil // A ring that accepts no writes needs its snapshot all the more, and finish reports the error.
}

// isEarlyRestart reports whether a file is the writer's first, and follows the last regular one within the interval.
// The oldest file must come first.
func (l *Ledger) isEarlyRestart(stamp string, files []ownFile) bool {
	if l.hasSaved {
		return false
	}
	for _, f := range slices.Backward(files) {
		if f.regular() {
			return timeOfStamp(stamp).Sub(timeOfStamp(f.stamp)).Abs() < l.Interval
		}
	}
	return false
}

func timeOfStamp(stamp string) time.Time {
	t, _ := time.Parse(StampLayout, stamp) // an impossible date counts as long ago
	return t
}

// inherited returns the timestamp up to which files without a tag are this ring's, or "" if there is nothing to add.
func (l *Ledger) inherited(ctx context.Context, files []fileName) (stamp string, _ error) {
	if l.Job == CommandLedger {
		// The ring does not know when the older version last ran, but it ended before this command started.
		for _, f := range files {
			if f.tag == "" && l.tag == "" {
				stamp = max(stamp, f.stamp)
			}
		}
		return stamp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var shared state
	if _, err := readJob(ctx, l.Jobs, job, &shared); err != nil {
		return "", fmt.Errorf("read the schedule from the ring: %w", err)
	}
	if shared.Saved.IsZero() || shared.Tagged {
		return "", nil
	}
	return shared.Saved.Add(time.Second).UTC().Format(StampLayout), nil // the name was chosen just after Saved
}

// finish records that an attempt's file is verified.
func (l *Ledger) finish(ctx context.Context, a *attempt) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err // The caller has abandoned this attempt, and may have continued its run.
	}
	if !a.run.hasSaved() {
		a.run.First = a.stamp
	}
	a.run.Last = a.stamp
	l.hasSaved = true
	l.unsent = l.unsent.with(a.run)
	all, err := l.change(ctx, func(runs) (runs, []string) { return nil, nil })
	if all == nil {
		all = a.all.with(a.run)
	}
	a.all = all
	return err
}

// forget removes runs whose files have been deleted.
func (l *Ledger) forget(ctx context.Context, ids []string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.change(ctx, func(runs) (runs, []string) { return nil, ids })
	return err
}

// change applies the result of edit to the ring's ledger, and returns the ledger. If only the write fails, it returns
// the ledger with the error, and the next call sends the changed runs again.
func (l *Ledger) change(ctx context.Context, edit func(runs) (changed runs, removed []string)) (all runs, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	unsent, limit := l.unsent, cmp.Or(l.limit, maxRuns)
	for range maxSwaps {
		all = nil
		var index uint64
		index, err = readJob(ctx, l.Jobs, l.Job, &all)
		if err != nil {
			return nil, fmt.Errorf("read the list of snapshot files from the ring: %w", err)
		}
		for _, r := range l.unsent {
			all = all.with(r)
		}
		changed, removed := edit(all)
		unsent = l.unsent
		for _, r := range changed {
			all, unsent = all.with(r), unsent.with(r)
		}
		all, unsent = all.without(removed...).trimmed(limit), unsent.without(removed...).trimmed(limit)
		err = writeJob(ctx, l.Jobs, l.Job, all, index)
		if !isConflict(err) {
			break
		}
	}
	if err == nil {
		unsent = nil
	}
	l.unsent = unsent
	if err != nil {
		return all, fmt.Errorf("record the snapshot's file in the ring: %w", err)
	}
	return all, nil
}

// trimmed returns at most limit entries, and notes up to when it has evicted runs.
func (all runs) trimmed(limit int) runs {
	for len(all) > limit {
		victim := all.without(evictedTag).leastNeeded()
		note := run{Tag: evictedTag, Tried: max(all.evictedUntil(), victim.Tried)}
		all = all.without(victim.id()).with(note)
	}
	return all
}

// leastNeeded returns the run to evict. Those without a verified file go first, because a crash loop adds many.
// Then the target with the most runs loses its oldest, so that one command does not evict the runs of another.
func (all runs) leastNeeded() run {
	perTarget := map[string]int{}
	for _, r := range all[:len(all)-1] {
		if !r.hasSaved() {
			return r
		}
		perTarget[r.Target]++
	}
	return slices.MaxFunc(all, func(a, b run) int { return cmp.Compare(perTarget[a.Target], perTarget[b.Target]) })
}

// evictedUntil returns the latest timestamp of the files whose runs were evicted, or "".
func (all runs) evictedUntil() string {
	if len(all) > 0 && all[0].Tag == evictedTag {
		return all[0].Tried
	}
	return ""
}

// CheckLedger returns an error unless a command could use the state of CommandLedger.
func CheckLedger(state []byte) error {
	var all runs
	if err := json.Unmarshal(state, &all); err != nil {
		return err
	}
	if len(all) > maxRuns || !slices.IsSortedFunc(all, compareRuns) {
		return fmt.Errorf("expected at most %d runs, in order", maxRuns)
	}
	return nil
}
