package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const (
	// job is the name of the schedule's state in the ring.
	job = "snapshot"
	// RestoreJob is written by each restore. Only its index matters.
	RestoreJob = "snapshot-restore"
	// retryDivisor sets the delay before a failed snapshot is retried: the interval divided by this number.
	retryDivisor = 10
	// maxPoll is the longest pause between two reads of the state.
	maxPoll = 10 * time.Second
	// headStartPolls is for how many polls the other nodes leave a due snapshot to the node that saved the
	// previous one, so that the files stay in one place.
	headStartPolls = 3
	// retryPolls is the least number of polls for which a node pauses after a failure. It exceeds the head
	// start, so that another node gets its turn.
	retryPolls = headStartPolls + 2
	// claimTimeout is how long a claim lasts without renewal, and renewInterval how often it is renewed.
	claimTimeout  = 30 * time.Second
	renewInterval = claimTimeout / 3
	// minSaveTime is the least time for which a claim is renewed. After that or one interval, whichever is
	// longer, the claim lapses, so that a hung disk at one node does not stop the schedule.
	minSaveTime = 10 * time.Minute
	// callTimeout bounds one access to the state.
	callTimeout = 30 * time.Second
)

// state is the schedule's state in the ring.
type state struct {
	// Saved is the start time of the latest successful save, and SavedBy the node that has the file.
	Saved   time.Time `json:"saved,omitzero"`
	SavedBy string    `json:"saved_by,omitempty"`
	// Saving is the node that has claimed the next snapshot. It renews the claim by writing the state again.
	Saving string `json:"saving,omitempty"`

	// Tagged is set if the latest save is in the ledger.
	Tagged bool `json:"tagged,omitempty"`
	// FoundEmpty is when a node last found nothing to save, or zero if there has been a save since.
	FoundEmpty time.Time `json:"found_empty,omitzero"`
	// Early is set if the latest save found the ring's first keys. It may have caught a host in the middle of its
	// initialization, so the next one follows sooner.
	Early bool `json:"early,omitempty"`
	// Restore is the value of lastRestore when the latest save began.
	Restore uint64 `json:"restore,omitempty"`
	// Regular is the start time of the latest regular save if extra ones have followed it, and otherwise zero.
	Regular time.Time `json:"regular,omitzero"`
	// Keyless is set if the latest save had only tokens, policies and roles. The schedule then keeps looking for the
	// first keys.
	Keyless bool `json:"keyless,omitempty"`

	index uint64
	// lastRestore changes with each restore; see MarkRestore.
	lastRestore uint64
}

func (s state) lastRegular() time.Time { return cmp.Or(s.Regular, s.Saved) }

// turn is what a Schedule and a Series tell each other about an attempt. It passes through Schedule.Save in the context.
type turn struct {
	// extra marks a save that begins within an interval of the last regular one, as after a restore.
	extra bool
	// onlyKeys is set if no snapshot is due unless the ring has keys.
	onlyKeys bool
	// keyless is set by the Series if the ring has none.
	keyless bool
}

type turnKey struct{}

func turnOf(ctx context.Context) *turn {
	t, _ := ctx.Value(turnKey{}).(*turn)
	return cmp.Or(t, &turn{})
}

// outcome is the result of an attempt that has not failed.
type outcome struct {
	began       time.Time
	lastRestore uint64
	empty       bool
	turn
}

// Schedule saves one snapshot per interval, together with the schedules of the ring's other nodes.
//
// A node claims a due snapshot with a compare-and-swap. If its save fails, it releases the claim, and if it
// dies, the claim times out. Either way another node takes over. The claim only avoids duplicate work: two
// nodes that save at once do no harm.
type Schedule struct {
	Jobs Jobs
	// Node is the name of this node.
	Node     string
	Interval time.Duration
	// Ring, if not nil, is asked for RestoreJob instead of Jobs.
	Ring Jobs
	// Save saves a snapshot, or returns ErrEmpty or ErrNotDue. It must pass ctx on to Series.Save.
	Save func(ctx context.Context) error
	// Standby, if not nil, is called whenever another node has saved, to check that this one could take over.
	Standby func(ctx context.Context)
	// Poll, if not nil, is called before each read of the state.
	Poll func(ctx context.Context)
	// Lost, if not nil, reports whether this node's last snapshot is missing, which makes another one due. It is
	// called if this node has saved last before it started, until it returns no error.
	Lost func(ctx context.Context) (bool, error)
	Log  hclog.Logger

	latest   atomic.Int64 // state.Saved as last seen, in Unix seconds
	failures atomic.Uint64

	// The remaining fields belong to Run. seen is the state as last read or written, and seenAt the time of
	// its last change.
	seen   state
	seenAt time.Time
	// unrecorded is an outcome that the ring may not know of yet, or nil.
	unrecorded *outcome
	// checked is set once Lost has answered, and lost is the time of the snapshot that it has found missing.
	checked bool
	lost    time.Time
}

// Latest returns the Unix time of the ring's latest scheduled snapshot, or 0 if none is known.
func (s *Schedule) Latest() int64 { return s.latest.Load() }

// Failures returns how often this node has failed to save a snapshot that was due.
func (s *Schedule) Failures() uint64 { return s.failures.Load() }

// Run follows the schedule until ctx is canceled.
func (s *Schedule) Run(ctx context.Context) {
	for {
		pause, err := s.step(ctx)
		if ctx.Err() != nil {
			return
		}
		if IsClosed(err) {
			pause = s.poll()
		} else if err != nil {
			s.failures.Add(1)
			pause = s.RetryDelay()
			if backend.CodeOf(err) == backend.NotReady { // The target is not at fault.
				pause = retryPolls * s.poll()
			}
			s.Log.Error("scheduled snapshot failed; another node with snapshot_dir takes over if it can", "error", err, "retry_in", pause)
		}
		if s.rest(ctx, pause) != nil {
			return
		}
	}
}

// rest waits until a pause is over, or a restore has made a snapshot due. It fails only if ctx ends.
func (s *Schedule) rest(ctx context.Context, pause time.Duration) error {
	end := time.Now().Add(pause)
	for time.Until(end) > s.poll() {
		if err := sleep.For(ctx, s.poll()); err != nil {
			return err
		}
		current, err := s.read(ctx)
		if err == nil && current.lastRestore != s.seen.lastRestore {
			return nil
		}
	}
	return sleep.For(ctx, time.Until(end))
}

// RetryDelay returns the pause after a failure.
func (s *Schedule) RetryDelay() time.Duration {
	return max(s.Interval/retryDivisor, retryPolls*s.poll())
}

func (s *Schedule) poll() time.Duration { return min(s.Interval/retryDivisor, maxPoll) }

// step saves a snapshot if it is this node's turn, and returns the pause before the next step.
func (s *Schedule) step(ctx context.Context) (time.Duration, error) {
	if s.unrecorded != nil && s.release(ctx) != nil && time.Since(s.unrecorded.began) < s.Interval {
		return s.poll(), nil
	}
	if s.Poll != nil {
		s.Poll(ctx)
	}
	current, err := s.read(ctx)
	if err == nil && (current.index != s.seen.index || current.lastRestore != s.seen.lastRestore || s.seenAt.IsZero()) {
		if s.Standby != nil && current.SavedBy != s.Node && !current.Saved.Equal(s.seen.Saved) {
			s.Standby(ctx)
		}
		s.seen, s.seenAt = current, time.Now()
	}
	s.checkLast(ctx)
	if wait := s.untilTurn(); wait > 0 {
		return min(wait, s.poll()), nil // an unreachable ring is no failure until a snapshot is due
	}
	onlyKeys := s.awaitsKeys()
	if err != nil && (onlyKeys || !s.seen.FoundEmpty.IsZero()) {
		return s.poll(), nil // there may be nothing to save
	} else if err != nil {
		return 0, fmt.Errorf("read the schedule from the ring: %w", err)
	}
	current.Saving = s.Node
	err = s.write(ctx, current)
	if isConflict(err) {
		return s.poll(), nil // another node was faster
	} else if err != nil {
		return 0, fmt.Errorf("claim the snapshot in the ring: %w", err)
	}
	began := time.Now()
	// The reason for the save does not matter, or else frequent restores would keep all files from expiring.
	extra := began.Sub(current.lastRegular()).Abs() < s.Interval
	this := &turn{extra: extra, onlyKeys: onlyKeys}
	err = s.saveWithClaim(context.WithValue(ctx, turnKey{}, this))
	switch {
	case errors.Is(err, ErrNotDue):
		err = nil
	case err == nil:
		s.unrecorded = &outcome{began: began, lastRestore: current.lastRestore, turn: *this}
		s.latest.Store(began.Unix())
	case errors.Is(err, ErrEmpty):
		s.unrecorded, err = &outcome{began: began, empty: true}, nil
	}
	if err := s.release(ctx); err != nil { // the next step tries again, or the claim times out
		s.Log.Debug("failed to release the claim on the snapshot", "error", err)
	}
	return s.poll(), err
}

// checkLast asks Lost about a snapshot from before this node's start.
func (s *Schedule) checkLast(ctx context.Context) {
	if s.checked || s.Lost == nil || s.seenAt.IsZero() {
		return
	}
	if s.seen.SavedBy != s.Node {
		s.checked = true
		return
	}
	lost, err := s.Lost(ctx)
	s.checked = err == nil
	if lost {
		s.lost = s.seen.Saved
	}
}

// untilTurn returns how long this node must still wait, according to the state that it saw last.
func (s *Schedule) untilTurn() time.Duration {
	if s.seen.Saving != "" && s.seen.Saving != s.Node {
		if left := claimTimeout - time.Since(s.seenAt); left > 0 {
			return left
		}
	}
	// A time in the future comes from a wrong clock, and must not suspend the schedule.
	after := func(since time.Time, pause time.Duration) time.Duration {
		return min(time.Until(since.Add(pause)), pause-time.Since(s.seenAt))
	}
	var wait time.Duration
	switch {
	case !s.seen.FoundEmpty.IsZero() && s.seen.Saved.IsZero():
		return after(s.seen.FoundEmpty, s.poll())
	case !s.seen.FoundEmpty.IsZero():
		wait = after(s.seen.FoundEmpty, s.poll())
	case s.seen.Saved.IsZero():
		return 0
	case s.needsReplacement():
		wait = -time.Since(s.seenAt)
	case s.seen.Keyless:
		wait = min(after(s.seen.Saved, s.spacing()), s.poll()-time.Since(s.seenAt))
	default:
		wait = after(s.seen.Saved, s.spacing())
	}
	if s.seen.SavedBy != s.Node {
		wait += headStartPolls * s.poll()
	}
	return wait
}

// needsReplacement reports whether the latest snapshot predates a restore, or is missing.
func (s *Schedule) needsReplacement() bool {
	return s.seen.Restore != s.seen.lastRestore || s.seen.Saved.Equal(s.lost)
}

// spacing returns the time from the latest snapshot to the next.
func (s *Schedule) spacing() time.Duration {
	if s.seen.Early {
		return s.RetryDelay()
	}
	return s.Interval
}

// awaitsKeys reports whether only the ring's first keys would make a snapshot due now.
func (s *Schedule) awaitsKeys() bool {
	return s.seen.Keyless && !s.needsReplacement() && time.Since(s.seen.Saved).Abs() < s.spacing()
}

// saveWithClaim saves a snapshot, and renews the claim in the meantime.
func (s *Schedule) saveWithClaim(ctx context.Context) error {
	var renewing sync.WaitGroup
	defer renewing.Wait()
	claim, cancel := context.WithTimeout(ctx, max(s.Interval, minSaveTime))
	defer cancel()
	renewing.Go(func() {
		for {
			select {
			case <-time.After(renewInterval):
			case <-claim.Done():
				return
			}
			if current, err := s.read(claim); err == nil && current.Saving == s.Node {
				_ = s.write(claim, current) // a lost claim costs only a second snapshot
			}
		}
	})
	return s.Save(ctx)
}

// release gives up this node's claim, and records its latest save.
func (s *Schedule) release(ctx context.Context) error {
	current, err := s.read(ctx)
	if err != nil {
		return err
	}
	if current.Saving == s.Node {
		current.Saving = ""
	}
	switch last := s.unrecorded; {
	case last == nil:
	case !last.began.After(current.Saved) && !current.Saved.After(time.Now()): // another node has saved since
	case last.empty:
		current.FoundEmpty, current.Keyless = last.began, false
	default:
		if last.extra {
			current.Regular = current.lastRegular()
		} else {
			current.Regular = time.Time{}
		}
		current.Saved, current.SavedBy, current.Restore, current.Tagged = last.began, s.Node, last.lastRestore, true
		current.Early = !current.FoundEmpty.IsZero() || (current.Keyless && !last.keyless)
		current.FoundEmpty, current.Keyless = time.Time{}, last.keyless
	}
	if err := s.write(ctx, current); err != nil {
		return err
	}
	s.seen, s.seenAt, s.unrecorded = current, time.Now(), nil
	return nil
}

func (s *Schedule) read(ctx context.Context) (current state, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if current.index, err = readJob(ctx, s.Jobs, job, &current); err != nil {
		return state{}, err
	}
	current.lastRestore = s.seen.lastRestore // A command's agent may be down, or too old to know.
	if restore, err := cmp.Or(s.Ring, s.Jobs).JobState(ctx, RestoreJob); err == nil && restore != nil {
		current.lastRestore = restore.ModifyIndex
	}
	if !current.Saved.IsZero() {
		s.latest.Store(current.Saved.Unix())
	}
	return current, nil
}

// write replaces the state that next was read as.
func (s *Schedule) write(ctx context.Context, next state) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := writeJob(ctx, s.Jobs, job, next, next.index); err != nil {
		return err
	}
	if !next.Saved.IsZero() {
		s.latest.Store(next.Saved.Unix())
	}
	return nil
}

// MarkRestore makes a snapshot due in all schedules of a ring, whose last ones hold the data from before the restore.
func MarkRestore(ctx context.Context, jobs Jobs) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var restores uint64
	index, err := readJob(ctx, jobs, RestoreJob, &restores)
	if err != nil {
		return err
	}
	return writeJob(ctx, jobs, RestoreJob, restores+1, index)
}
