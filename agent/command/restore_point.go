package command

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/points"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const (
	// updatePatience is how long after its start the command waits for another's update of a standby. Taking over would
	// mean loading everything again.
	updatePatience = time.Minute
	updatePoll     = 200 * time.Millisecond
	// promotionTries is how often a promotion starts, if a follower moves the standby in the meantime.
	promotionTries = 3
	// slowTarget is how long the command waits for the target without saying so.
	slowTarget = 10 * time.Second
)

var errHoldsKeys = errors.New("the ring holds keys; nothing was changed. Check that it is the right ring. " +
	"Restore into an empty one, or add -replace to delete them")

// restorePoint restores the state that a target has for the time of -at.
func (r *restoreCommand) restorePoint(ctx context.Context, location string) error {
	at, err := r.input.parse()
	switch {
	case err != nil:
		return err
	case r.every > 0 && !at.IsZero():
		return usagef("-every requires -at latest")
	case r.every > 0:
		return r.follow(ctx, location)
	case r.standby:
		return r.updateStandby(ctx, location, at)
	}
	for try := 1; ; try++ {
		held, err := r.inspectRing(ctx)
		if err != nil {
			return err
		}
		err = r.openAt(ctx, location, at, held)
		if held == nil || backend.CodeOf(err) != backend.Conflict || try == promotionTries {
			return err
		}
	}
}

// openAt restores a point, and opens the ring. held is nil unless the ring is a standby.
func (r *restoreCommand) openAt(ctx context.Context, location string, at time.Time, held *ringadmin.StandbyStatus) error {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	notice := time.AfterFunc(slowTarget, func() {
		fmt.Fprintln(r.stderr, withOwnPoint(fmt.Errorf("still waiting for the list of files in %s", location), held))
	})
	catalog, point, err := r.input.find(ctx, location, at, held)
	notice.Stop()
	if err != nil {
		return withOwnPoint(err, held)
	}
	r.input.printPoint(catalog, point, at)
	if held != nil && at.IsZero() && held.Point != "" && held.Of == catalog.Ring && point.PrecedesHeld(held.Time) {
		return withOwnPoint(errors.New("nothing was changed: the standby holds a later point, so files have been lost"), held)
	}
	from := origin{lastSaved: catalog.Newest().At, needsIntent: catalog.Ring != ""}
	from.ring, err = catalog.RingOf(ctx, r.input.identities, point)
	if err != nil {
		return r.input.unchanged(err)
	}
	if backup.IsBesideMarks(point.File.Name, from.ring) {
		from.target = location
	}
	t, err := r.planTakeover(ctx, from)
	if err != nil {
		return err
	}
	if r.request.Replace { // Otherwise the ring has no keys of its own to lose.
		if err := r.input.confirmGap(ctx, r.clientFlags, r.yes); err != nil {
			return err
		}
	}
	err = r.send(ctx, catalog, point, held, t)
	if err == nil && held != nil && r.drill {
		fmt.Fprint(r.stderr, endOfDrillNotice)
	}
	return err
}

// send merges the files of a point, and restores the result. t is nil unless the ring replaces another.
func (r *restoreCommand) send(ctx context.Context, c *points.Catalog, p *points.Point, held *ringadmin.StandbyStatus, t *takeover) error {
	merged, discard, err := r.input.merge(r.clientFlags, func(m *points.Merger) (*points.Merged, error) {
		m.NeedsRecords = r.request.Tokens
		if r.standby {
			m.Hold = standby.Name(ringadmin.StandbyStatus{Of: c.Ring, Point: p.ID, Time: p.At})
		}
		return m.Merge(ctx, c, p)
	})
	if err != nil && !r.standby {
		err = withOwnPoint(err, held)
	}
	if err != nil {
		return err
	}
	defer discard()
	if held != nil && !merged.Info.HoldsChanges() {
		fmt.Fprintln(r.stderr, "no short way leads there from what the standby holds, so all keys are loaded again")
	}
	return r.restore(ctx, merged.Open(), &merged.Info, t)
}

// inspectRing returns the state of a standby, or nil for any other ring. It fails with errHoldsKeys if the agent would
// refuse the restore, so that nothing is downloaded in vain.
func (r *restoreCommand) inspectRing(ctx context.Context) (held *ringadmin.StandbyStatus, _ error) {
	ctx, cancel := context.WithTimeout(ctx, updatePatience+defaultTimeout)
	defer cancel()
	err := r.withClient(func(agent *httpapi.Client) error {
		status, err := r.awaitUpdate(ctx, agent)
		if err != nil {
			return err
		}
		held = status.Standby
		if status.Halted || r.request.Replace {
			return nil
		}
		if isReplaced(status) { // It lists no keys.
			return errHoldsKeys
		}
		page, err := agent.List(ctx, backend.ListQuery{Limit: 1})
		if err == nil && len(page.Items) > 0 { // Otherwise the agent decides.
			return errHoldsKeys
		}
		return nil
	})
	return held, err
}

// awaitUpdate returns the agent's status once no recent update of a standby is under way.
func (r *restoreCommand) awaitUpdate(ctx context.Context, agent *httpapi.Client) (*ringadmin.Status, error) {
	notice := sync.OnceFunc(func() { fmt.Fprintln(r.stderr, "waiting up to a minute for an update of the standby to finish") })
	for began := time.Now(); ; {
		status, err := agent.Status(ctx)
		if err != nil {
			return nil, err
		}
		s := status.Standby
		if s == nil || s.Point != "" || max(time.Since(s.Time), time.Since(began)) > updatePatience {
			return status, nil
		}
		notice()
		if err := sleep.For(ctx, updatePoll); err != nil {
			return nil, err
		}
	}
}
