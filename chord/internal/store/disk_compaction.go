package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A compaction is the one write that Pebble can abandon without harm: it removes the output and
// keeps the input. So a compaction that does not fit gets ErrNoSpace, and the store does not fail.

const (
	// compactionCategory is how Pebble labels the output of a compaction.
	compactionCategory vfs.DiskWriteCategory = "pebble-compaction"
	// noSpaceBackoff is the pause after an abandoned compaction, which Pebble would otherwise retry
	// immediately.
	noSpaceBackoff = 10 * time.Second
	// backoffPoll is how often that pause checks whether the store has requested a compaction.
	backoffPoll = 50 * time.Millisecond
	// stepAttempts is how many compactions may be abandoned while a step waits for its own.
	stepAttempts = 3
	// removalPoll is how often the store checks whether Pebble has removed files.
	removalPoll = 2 * time.Millisecond
	// evictionTime is the time allowed for a compaction to abort and for its files to be removed.
	evictionTime = 5 * time.Second
)

// step is a compaction that the store has requested. Pebble runs its own compactions first, so one of those
// that never fits would block the step forever. The step gives up instead.
type step struct {
	abandoned atomic.Int32
	giveUp    context.CancelCauseFunc
}

// runStep runs compact as a step. Only one runs at a time.
func (d *disk) runStep(ctx context.Context, compact func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	d.step.Store(&step{giveUp: cancel})
	defer d.step.Store(nil)
	err := compact(ctx)
	if err != nil && errors.Is(context.Cause(ctx), ErrNoSpace) {
		return ErrNoSpace
	}
	return err
}

// abandonedWithin reports whether a compaction ran out of space within the last period.
func (d *disk) abandonedWithin(period time.Duration) bool {
	at := d.abandoned.Load()
	return at != nil && time.Since(*at) <= period
}

// backOff delays a compaction after one was abandoned. A step may be waiting behind it, so
// the pause ends when one begins.
func (d *disk) backOff() {
	for d.step.Load() == nil && !d.frozen() && d.abandonedWithin(noSpaceBackoff) {
		select {
		case <-time.After(backoffPoll):
		case <-d.closed:
			return
		}
	}
}

// flushHeadroom returns the space that a compaction must leave for the WAL and for flushes. An exhausted
// store accepts no values, and its steps are the only way to recover, so they may use nearly all of that
// space.
func (d *disk) flushHeadroom() uint64 {
	room := d.volume.atOpen.scale(memTableBytes * 3 / 2)
	if d.step.Load() != nil && d.volume.exhausted.Load() {
		return room / 8
	}
	return room
}

// evictCompactions runs a write that cannot be abandoned, such as a flush. If the disk is full while a
// compaction holds space, it makes compactions abort and resumes the write once Pebble has removed their
// files.
func (d *disk) evictCompactions(write func() error) error {
	err := write()
	if at := d.compacted.Load(); !outOfSpace(err) || at == nil || time.Since(*at) > evictionTime {
		return err
	}
	d.starved.Add(1)
	defer d.starved.Add(-1)
	for start := time.Now(); outOfSpace(err) && !d.frozen() && time.Since(start) < evictionTime; err = write() {
		<-time.After(removalPoll)
	}
	return err
}

// compactionFile is the output of a compaction.
type compactionFile struct {
	*diskFile
	allowance int // bytes that may be written before the disk is measured again
}

func (f *compactionFile) Write(p []byte) (int, error) {
	if f.d.frozen() {
		return len(p), nil
	}
	if f.d.starved.Load() > 0 {
		return 0, f.abandon()
	}
	if f.allowance -= len(p); f.allowance < 0 {
		f.allowance = measureEvery
		now := time.Now()
		f.d.compacted.Store(&now)
		if v := f.d.volume; v.usable(v.measure()) < f.d.flushHeadroom()+uint64(len(p)) {
			return 0, f.abandon()
		}
	}
	rest := p
	if err := f.writeAll(&rest); outOfSpace(err) {
		return 0, f.abandon()
	} else if err != nil {
		f.d.fail(fmt.Errorf("write %s: %w", f.name, err))
	}
	return len(p), nil
}

func (f *compactionFile) abandon() error {
	now := time.Now()
	f.d.abandoned.Store(&now)
	if s := f.d.step.Load(); s != nil && s.abandoned.Add(1) >= stepAttempts {
		s.giveUp(ErrNoSpace)
	}
	return ErrNoSpace
}
