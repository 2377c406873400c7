package snapshot

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/backup/increment"
)

// incrementPlan gives up early, because the next increment follows within seconds.
var incrementPlan = cutPlan{tries: 4, shortTries: 2, renew: viewIdleTimeout / 4}

// ChangeSource says what has changed in the ring.
type ChangeSource interface {
	backend.ChangeFeed
	Record(ctx context.Context, name string, stale bool) (*backend.Entry, error)
}

// ReadIncrement returns what has changed since a mark; see increment.Read.
func (s *Snapshotter) ReadIncrement(ctx context.Context, from ChangeSource, since increment.Mark) (*increment.Increment, error) {
	return increment.Read(incrementRing{s, ctx, from}, since)
}

// incrementRing is the environment in which increment.Read runs.
type incrementRing struct {
	snapshotter *Snapshotter
	ctx         context.Context
	source      ChangeSource
}

// Now returns the ring time, which one wrong clock moves by at most half of max_clock_drift.
func (r incrementRing) Now() time.Time { return r.snapshotter.core.Clock.Now() }

func (r incrementRing) Changes(cursor backend.Cursor) (*backend.ChangesResult, error) {
	return r.source.Changes(r.ctx, backend.ChangesQuery{Cursor: cursor})
}

func (r incrementRing) RecordsVersion() (uint64, error) {
	state, err := r.source.Record(r.ctx, core.ACLState, false)
	if state == nil {
		return 0, err
	}
	return max(state.ModifyIndex, 1), nil // The substitute for a lost record has the index 0.
}

func (r incrementRing) WithCut(withRecords bool, do func(increment.Cut) error) error {
	plan := incrementPlan
	plan.onlyPicks = !withRecords
	return r.snapshotter.withCut(r.ctx, plan, func(at *ringCut) error { return do(at) })
}

// Pick implements increment.Cut.
func (i *ringCut) Pick(keys []string, take func(increment.Change) error) (commitInFlight bool, _ error) {
	commitInFlight, err := i.reading.Pick(keys, func(key string, v *register.Value) error {
		change := increment.Change{Key: key}
		if v != nil {
			change.Entry = core.ToEntry(key, v)
		}
		return take(change)
	})
	return commitInFlight, cutError(i.ctx, err)
}
