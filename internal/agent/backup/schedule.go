package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// job is the name of the schedule's state in the ring.
	job = "snapshot"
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

	index uint64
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
	// Save saves a snapshot.
	Save func(ctx context.Context) error
	// Standby, if not nil, is called whenever another node has saved, to check that this one could take over.
	Standby func(ctx context.Context)
	// Poll, if not nil, is called before each read of the state.
	Poll func(ctx context.Context)
	Log  hclog.Logger

	latest   atomic.Int64 // state.Saved as last seen, in Unix seconds
	failures atomic.Uint64

	// The remaining fields belong to Run. seen is the state as last read or written, and seenAt the time of
	// its last change.
	seen   state
	seenAt time.Time
	// unrecorded is the start time of a successful save that the ring may not know of yet.
	unrecorded time.Time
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
		if err != nil {
			s.failures.Add(1)
			pause = s.RetryDelay()
			s.Log.Error("scheduled snapshot failed; another node with snapshot_dir takes over if it can", "error", err, "retry_in", pause)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// RetryDelay returns the pause after a failure.
func (s *Schedule) RetryDelay() time.Duration {
	return max(s.Interval/retryDivisor, retryPolls*s.poll())
}

func (s *Schedule) poll() time.Duration { return min(s.Interval/retryDivisor, maxPoll) }

// step saves a snapshot if it is this node's turn, and returns the pause before the next step.
func (s *Schedule) step(ctx context.Context) (time.Duration, error) {
	if !s.unrecorded.IsZero() && s.release(ctx) != nil && time.Since(s.unrecorded) < s.Interval {
		return s.poll(), nil
	}
	if s.Poll != nil {
		s.Poll(ctx)
	}
	current, err := s.read(ctx)
	if err == nil && (current.index != s.seen.index || s.seenAt.IsZero()) {
		if s.Standby != nil && current.SavedBy != s.Node && !current.Saved.Equal(s.seen.Saved) {
			s.Standby(ctx)
		}
		s.seen, s.seenAt = current, time.Now()
	}
	if wait := s.untilTurn(); wait > 0 {
		return min(wait, s.poll()), nil // an unreachable ring is no failure until a snapshot is due
	}
	if err != nil {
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
	if err = s.saveWithClaim(ctx); err == nil {
		s.unrecorded = began
		s.latest.Store(began.Unix())
	}
	if err := s.release(ctx); err != nil { // the next step tries again, or the claim times out
		s.Log.Debug("failed to release the claim on the snapshot", "error", err)
	}
	return s.poll(), err
}

// untilTurn returns how long this node must still wait, according to the state that it saw last.
func (s *Schedule) untilTurn() time.Duration {
	if s.seen.Saving != "" && s.seen.Saving != s.Node {
		if left := claimTimeout - time.Since(s.seenAt); left > 0 {
			return left
		}
	}
	if s.seen.Saved.IsZero() {
		return 0
	}
	// A time in the future comes from a wrong clock, and must not suspend the schedule.
	wait := min(time.Until(s.seen.Saved.Add(s.Interval)), s.Interval-time.Since(s.seenAt))
	if s.seen.SavedBy != s.Node {
		wait += headStartPolls * s.poll()
	}
	return wait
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
	newer := s.unrecorded.After(current.Saved) || current.Saved.After(time.Now())
	if !s.unrecorded.IsZero() && newer {
		current.Saved, current.SavedBy = s.unrecorded, s.Node
	}
	if err := s.write(ctx, current); err != nil {
		return err
	}
	s.seen, s.seenAt, s.unrecorded = current, time.Now(), time.Time{}
	return nil
}

func (s *Schedule) read(ctx context.Context) (current state, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if current.index, err = readJob(ctx, s.Jobs, job, &current); err != nil {
		return state{}, err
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
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := s.Jobs.SwapJobState(ctx, job, value, next.index); err != nil {
		return err
	}
	if !next.Saved.IsZero() {
		s.latest.Store(next.Saved.Unix())
	}
	return nil
}
