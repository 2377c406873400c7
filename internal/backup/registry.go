package backup

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

const (
	// registryJob names the registry in the ring.
	registryJob = "snapshot-schedules"
	// maxSchedules bounds the nodes in the registry, and also the commands. Further nodes save all the same.
	maxSchedules = 16
	// maxText bounds each text of an entry, in characters.
	maxText = 400
	// maxSwaps is how often a change of the registry is tried while other nodes change it too.
	maxSwaps = 5
)

type schedules = []ringadmin.SnapshotSchedule

// Registry is one node's access to the ring's list of who saves snapshots, and with what result. An entry
// outlives its node or command, so that the others notice when the snapshots stop.
type Registry struct {
	Jobs Jobs
	// Node is the name of this node.
	Node string

	// own is this node's entry, or nil if it has no schedule. seen is the list as last read.
	own  atomic.Pointer[ringadmin.SnapshotSchedule]
	seen atomic.Pointer[schedules]
	// incrementError is a string for own, and head the end of the chain as last read.
	incrementError atomic.Value
	head           atomic.Pointer[head]
	// updating keeps an earlier read from replacing a later one in seen.
	updating sync.Mutex
}

// SetOwn sets the entry that Run and Update publish for this node. Without one, they remove the node's entry.
func (r *Registry) SetOwn(own ringadmin.SnapshotSchedule) { r.own.Store(&own) }

// Run keeps this node's entry and its copy of the list current until ctx is canceled.
func (r *Registry) Run(ctx context.Context) {
	for {
		_ = r.Update(ctx, nil) // An unreachable ring is reported anyway, and the last copy becomes overdue.
		r.refreshHead(ctx)
		pause := maxPoll
		for _, s := range r.Schedules() {
			pause = min(pause, max(s.Interval(), time.Second)/2)
			if savesIncrements(s) {
				pause = min(pause, seconds(s.IncrementSeconds)/2)
			}
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// Update publishes this node's entry, and removes those for which drop, if it is not nil, returns true.
func (r *Registry) Update(ctx context.Context, drop func(ringadmin.SnapshotSchedule) bool) error {
	return r.change(ctx, func(all schedules) (schedules, error) {
		own := r.own.Load()
		all = slices.DeleteFunc(all, func(s ringadmin.SnapshotSchedule) bool {
			if !s.Command && s.Name == r.Node {
				return own == nil
			}
			return drop != nil && drop(s)
		})
		if own != nil {
			entry := *own
			entry.IncrementError, _ = r.incrementError.Load().(string)
			all, _ = merge(all, entry)
		}
		return all, nil
	})
}

// Report adds or updates the entry of a command.
func (r *Registry) Report(ctx context.Context, s ringadmin.SnapshotSchedule) error {
	if !s.Last.Time.IsZero() && s.Last.Time.Unix() < 0 { // JSON cannot encode every such time in UTC
		return backend.Errorf(backend.Invalid, "", "last.time is before 1970; omit it if nothing was saved")
	}
	if s.IncrementSeconds != 0 || s.IncrementError != "" {
		return backend.Errorf(backend.Invalid, "", "only nodes save increments; omit increment_seconds and increment_error")
	}
	if s.Keep != 0 || s.KeepDays != 0 || s.Recipients != "" || !s.Oldest.IsZero() {
		return backend.Errorf(backend.Invalid, "", "only nodes share their settings; omit keep, keep_days, recipients and oldest")
	}
	s.Command = true
	if now := time.Now(); s.Last.Time.After(now) { // the command's clock is ahead
		s.Last.Time = now
	}
	if !s.FoundEmpty.IsZero() {
		s.FoundEmpty = time.Now()
	}
	return r.change(ctx, func(all schedules) (schedules, error) {
		all, ok := merge(all, s)
		if !ok {
			return nil, backend.Errorf(backend.Invalid, "", "the ring already tracks %d commands; remove those that have ended with chord-plugin snapshot forget", maxSchedules)
		}
		return all, nil
	})
}

// Forget removes the entries with a name and, unless it is empty, a target.
func (r *Registry) Forget(ctx context.Context, name, target string) error {
	return r.change(ctx, func(all schedules) (schedules, error) {
		rest := slices.DeleteFunc(all, func(s ringadmin.SnapshotSchedule) bool {
			return s.Name == clip(name) && (target == "" || s.Target == clip(target))
		})
		if len(rest) == len(all) {
			return nil, backend.Errorf(backend.Invalid, "", "no snapshot schedule has that name; chord-plugin status shows the names")
		}
		return rest, nil
	})
}

func clip(text string) string { return fmt.Sprintf("%.*s", maxText, printable.Line(text)) }

// merge adds or replaces an entry, but keeps what a restart has made its author forget. It returns false if
// the list is full.
func merge(all schedules, s ringadmin.SnapshotSchedule) (schedules, bool) {
	s.Name, s.Target, s.Error, s.Last.File = clip(s.Name), clip(s.Target), clip(s.Error), clip(s.Last.File)
	s.Since, s.Last.Time, s.FoundEmpty = time.Now().UTC(), s.Last.Time.UTC(), s.FoundEmpty.UTC()
	s.Overdue, s.Standby = false, false
	peers := 0
	for i, old := range all {
		if old.Command != s.Command {
			continue
		}
		peers++
		// A bucket is the same from every machine, and a container gets a new name with each start.
		if !s.Command && old.Name == s.Name || s.Command && old.Target == s.Target && (old.Name == s.Name || IsURL(s.Target)) {
			s.Since = old.Since
			if old.Target == s.Target { // The files in a former target may be gone.
				s.Last, s.Oldest = cmp.Or(s.Last, old.Last), cmp.Or(s.Oldest, old.Oldest)
			}
			all[i] = s
			return all, true
		}
	}
	if peers >= maxSchedules {
		return all, false
	}
	return append(all, s), true
}

// change applies edit to the ring's list. It writes only if that changes something.
func (r *Registry) change(ctx context.Context, edit func(schedules) (schedules, error)) (err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r.updating.Lock()
	defer r.updating.Unlock()
	for range maxSwaps {
		if err = r.tryChange(ctx, edit); !isConflict(err) {
			break
		}
	}
	return err
}

func (r *Registry) tryChange(ctx context.Context, edit func(schedules) (schedules, error)) error {
	var before schedules
	index, err := readJob(ctx, r.Jobs, registryJob, &before)
	if err != nil {
		return err
	}
	all, err := edit(slices.Clone(before))
	if err != nil {
		return err
	}
	if !slices.Equal(all, before) {
		err = writeJob(ctx, r.Jobs, registryJob, all, index)
	}
	all = r.withUnlisted(ctx, all)
	r.seen.Store(&all) // even if the ring cannot be written, this node knows its own state
	return err
}

// withUnlisted adds what only the state of the nodes' schedule has: when the ring was found empty, and the latest
// snapshot if no entry has it, as when an older version has saved it.
func (r *Registry) withUnlisted(ctx context.Context, all schedules) schedules {
	node := slices.IndexFunc(all, func(s ringadmin.SnapshotSchedule) bool { return !s.Command })
	if node < 0 {
		return all
	}
	var shared state
	if _, err := readJob(ctx, r.Jobs, job, &shared); err != nil {
		return all
	}
	// A node reports its snapshot here before it updates that state.
	savedSince := slices.ContainsFunc(all, func(s ringadmin.SnapshotSchedule) bool {
		return !s.Command && s.Last.Time.After(shared.FoundEmpty)
	})
	for i := range all {
		if !all[i].Command && !savedSince {
			all[i].FoundEmpty = shared.FoundEmpty.UTC()
		}
	}
	if shared.Saved.IsZero() {
		return all
	}
	i := slices.IndexFunc(all, func(s ringadmin.SnapshotSchedule) bool { return !s.Command && s.Name == shared.SavedBy })
	if i < 0 {
		i, all = len(all), append(all, ringadmin.SnapshotSchedule{Name: shared.SavedBy, IntervalSeconds: all[node].IntervalSeconds, Since: all[node].Since})
	}
	if shared.Saved.After(all[i].Last.Time) {
		all[i].Last = ringadmin.SavedSnapshot{Time: shared.Saved}
	}
	return all
}

// Schedules returns the list as last read, with the newest snapshot first. It does not block.
func (r *Registry) Schedules() []ringadmin.SnapshotSchedule {
	seen := r.seen.Load()
	if seen == nil {
		return nil
	}
	all := slices.Clone(*seen)
	slices.SortStableFunc(all, func(a, b ringadmin.SnapshotSchedule) int { return b.Last.Time.Compare(a.Last.Time) })
	markOverdue(all, time.Now())
	markStandby(all)
	return all
}

// LostLast reports whether store lacks the last snapshot that this node has saved.
func (r *Registry) LostLast(ctx context.Context, store Store) (bool, error) {
	if err := r.Update(ctx, nil); err != nil {
		return false, err
	}
	for _, s := range r.Schedules() {
		if s.Command || s.Name != r.Node {
			continue
		}
		prefix := filepath.Base(s.Last.File)
		if store.Path(prefix) != s.Last.File {
			prefix = "" // The entry may have lost the file's name to clip.
		}
		files, err := store.List(ctx, prefix)
		isLast := func(f File) bool { return clip(store.Path(f.Name)) == s.Last.File }
		return err == nil && !slices.ContainsFunc(files, isLast), err
	}
	return false, nil
}
