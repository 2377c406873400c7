package kv

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
)

const (
	// timelineJob names the job whose state is the ring's session.Timeline.
	timelineJob = "expiry/timeline"
	// timelineInterval is the time between two reads of the timeline by one member.
	timelineInterval = 30 * time.Second
	// markLag is how far a mark lies in the past, so that its floor disturbs no write in progress.
	markLag = time.Minute
	// timelineError is about how much too young the timeline makes a key. It cannot help one with a shorter lifetime.
	timelineError = markLag + 2*timelineInterval
	// timelineTimeout bounds each step of an update.
	timelineTimeout = 5 * time.Second
)

// A timekeeper follows the ring's timeline, and advances it if no other member has done so since its last read. The member
// that wrote last is the first to read again, so it normally goes on, and no time is lost between two members.
type timekeeper struct {
	service *Service
	now     func() time.Duration
	// needed is set while this member has a key whose lifetime exceeds timelineError. A ring without one does no work.
	needed atomic.Bool
	// latest is nil until the first read.
	latest atomic.Pointer[seenTimeline]
}

// A seenTimeline is one version of the timeline, with a time by which its stopwatch had reached its reading.
type seenTimeline struct {
	timeline session.Timeline
	// index is the modify index of the version, or 0 if the ring has none yet.
	index uint64
	at    time.Duration
}

// current returns the timeline as of now. It keeps running while it cannot be written, so that keys expire on a full disk.
func (s *seenTimeline) current(now time.Duration) session.Timeline {
	if s == nil {
		return session.Timeline{}
	}
	return s.timeline.Advance(now - s.at)
}

// run updates the timeline until the node stops.
func (k *timekeeper) run() {
	c := k.service.core
	for core.Sleep(c.Context(), timelineInterval) == nil {
		if st := c.State(); st == nil || !st.Member || !k.needed.Load() {
			continue
		}
		if err := k.update(); err != nil && c.Context().Err() == nil {
			c.Log.Debug("could not update the timeline by which keys expire; will retry", "error", err)
		}
	}
}

// update reads the timeline, and advances it if it is unchanged.
func (k *timekeeper) update() error {
	c := k.service.core
	ctx, cancel := context.WithTimeout(c.Context(), c.ExtendForSyncs(3*timelineTimeout, 4))
	defer cancel()
	read, err := k.read(ctx)
	if err != nil {
		return err
	}
	seen := k.latest.Load()
	if seen == nil || seen.index != read.index {
		k.latest.Store(read)
		return nil
	}
	floor := k.raiseFloor(ctx)
	next := &seenTimeline{at: k.now()}
	next.timeline = seen.current(next.at).Mark(floor)
	res, err := k.service.replica.Coordinator().Change(k.service.replica.Registers(ctx), jobPrefix+timelineJob,
		register.Change{Kind: register.Put, If: true, Index: seen.index, Data: next.timeline.Encode()})
	if err == nil && res.Outcome == register.Done {
		next.index = res.Index
		k.latest.Store(next)
	}
	return err
}

// read returns the current version of the timeline.
func (k *timekeeper) read(ctx context.Context) (*seenTimeline, error) {
	e, err := k.service.JobState(ctx, timelineJob)
	if err != nil {
		return nil, fmt.Errorf("read the timeline: %w", err)
	}
	read := &seenTimeline{at: k.now()}
	if e != nil {
		read.index = e.ModifyIndex
		read.timeline, err = session.DecodeTimeline(e.Value)
	}
	return read, err
}

// raiseFloor makes the ring refuse new writes up to a recent index, and returns that index, or 0 if it fails. Without the
// floor, a node whose clock is behind could write a key that seems old at once.
func (k *timekeeper) raiseFloor(ctx context.Context) uint64 {
	c := k.service.core
	ctx, cancel := context.WithTimeout(ctx, c.ExtendForSyncs(timelineTimeout, 2))
	defer cancel()
	floor := register.Timestamp(c.Clock.Now().Add(-markLag))
	if err := k.service.repair.RaiseRingFloor(ctx, floor); err != nil {
		c.Log.Debug("could not add a mark to the timeline by which keys expire; will retry", "error", err)
		return 0
	}
	return floor
}
