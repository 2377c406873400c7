package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup/points"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

const (
	// atOwnPoint is the value of -at that opens a standby as it is.
	atOwnPoint = "standby"
	// Each update takes two of the configurations that members keep, so it must not be frequent.
	minFollowInterval = time.Minute
	maxFollowInterval = standby.MaxAge / 2
)

const silentRingWarning = `warning: the other ring has saved nothing for %v, so its files may lack what it serves.
If you have just promoted it, wait until its status shows increments.
`

// checkNoStandby returns an error if a restore without -at and -replace would delete what a standby holds, which may be
// the only copy. The agent allows that, as for any closed ring.
func (r *restoreCommand) checkNoStandby(ctx context.Context, agent *httpapi.Client) error {
	if r.input.at != "" || r.request.Replace {
		return nil
	}
	status, err := agent.Status(ctx)
	if err != nil || status.Standby == nil || status.Standby.Point == "" {
		return nil // A token that may restore need not be able to read the status.
	}
	return fmt.Errorf("the ring is a %s; nothing was changed. Promote it with -at and -take-over, or add -replace to delete its keys", standby.Describe(status.Standby))
}

func (r *restoreCommand) checkStandbyFlags() error {
	switch {
	case r.standby && (r.input.at == "" || r.input.at == atOwnPoint):
		return usagef("-standby requires -at latest, or a time")
	case r.standby && r.request.Tokens:
		return usagef("a standby holds the other ring's tokens anyway, and they take effect when you promote it; leave out -tokens")
	case r.unprotected && r.input.at != atOwnPoint:
		return usagef("-unprotected requires -at standby")
	case r.every == 0:
		return nil
	case !r.standby:
		return usagef("-every requires -standby")
	case r.request.Replace:
		return usagef("-every with -replace would delete the keys of a promoted ring; run the command once with -replace, and then with -every")
	case r.every < minFollowInterval || r.every > maxFollowInterval:
		return usagef("-every: invalid value %v; expected %s to %s", r.every, printable.Duration(minFollowInterval), printable.Duration(maxFollowInterval))
	}
	return nil
}

// follow updates a standby periodically until ctx is canceled. Only a failure of the first update is fatal, so that the
// user notices a setup that cannot work. A ring that holds keys is no failure, because a supervisor would restart the
// command without end after a promotion.
func (r *restoreCommand) follow(ctx context.Context, location string) error {
	var previous error
	for first := true; ; first = false {
		err := r.updateStandby(ctx, location, time.Time{})
		promoted := errors.Is(err, errHoldsKeys)
		switch {
		case err == nil, ctx.Err() != nil, promoted && errors.Is(previous, errHoldsKeys):
		case promoted:
			fmt.Fprintln(r.stderr, "the ring serves keys, so it is left alone. If you have promoted it, stop this follower. "+
				"To make it a standby, run the command once with -replace instead of -every")
		case first:
			return err
		default:
			fmt.Fprintf(r.stderr, "%s the update has failed: %v; retrying in %s\n", time.Now().Format(time.DateTime), err, printable.Duration(r.every))
		}
		previous = err
		if sleep.For(ctx, r.every) != nil {
			return nil
		}
	}
}

// updateStandby makes the ring a standby at the point for a time.
func (r *restoreCommand) updateStandby(ctx context.Context, location string, at time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	held, err := r.inspectRing(ctx)
	if err != nil {
		return err
	}
	catalog, point, err := r.input.find(ctx, location, at, held)
	if err != nil {
		return err
	}
	if err := r.checkOtherRing(ctx, catalog); err != nil {
		return err
	}
	if age := time.Since(point.At); r.request.Replace && at.IsZero() && age >= aliveWithin {
		fmt.Fprintf(r.stderr, silentRingWarning, age.Round(time.Second))
		if err := r.requireConfirmation(ctx, r.yes); err != nil {
			return err
		}
	}
	if at.IsZero() {
		point = catalog.Settled(point)
	}
	// A follower never goes back. If the target loses files, the standby may have the only copy.
	if held != nil && held.Point != "" && (point == nil || at.IsZero() && point.PrecedesHeld(held.Time)) {
		fmt.Fprintf(r.stderr, "%s: there is nothing newer\n", standby.Describe(held))
		return nil
	}
	return r.send(ctx, catalog, point, held, nil)
}

// checkOtherRing returns an error if the files are those of the agent's own ring. An operator who mixes up the two
// rings would otherwise close the one that serves.
func (r *restoreCommand) checkOtherRing(ctx context.Context, c *points.Catalog) error {
	own, err := r.ownLabel(ctx)
	if err != nil || own != c.Ring {
		return err
	}
	return fmt.Errorf("the ring %s cannot be its own standby; nothing was changed. Run the command at the other ring", c.Ring)
}

// withOwnPoint adds to an error about the target that a standby can do without it.
func withOwnPoint(err error, held *ringadmin.StandbyStatus) error {
	if held == nil || held.Point == "" {
		return err
	}
	if errors.Is(err, snapfile.ErrWrongKey) { // The files are there, so nothing needs to be given up.
		return fmt.Errorf("%w\nPass the backup.key of the ring %s, not that of the standby", err, held.Of)
	}
	return fmt.Errorf("%w\nTo open the standby at its own point, %s, run chord-plugin snapshot restore -at standby, with -take-over -no-mark, or with -drill", err, points.FormatTime(held.Time))
}

// checkOldAgent returns an error if an agent of version 0.7.0, which holds no tokens, might open protected keys to anyone.
func (r *restoreCommand) checkOldAgent(ctx context.Context, agent *httpapi.Client) error {
	status, err := agent.Status(ctx)
	if err != nil || r.unprotected || !strings.HasPrefix(status.Version, "0.7.") {
		return err
	}
	_, err = agent.Policies(ctx)
	if err == nil || !strings.Contains(err.Error(), phrase.ACLsDisabled) {
		return nil // The agent judges the token.
	}
	return fmt.Errorf("this ring has no ACLs, and an agent of version %s does not know whether the other ring had any; nothing was changed. "+
		"Promote it with that ring's files, or run chord-plugin token bootstrap first. If that ring had no ACLs, add -unprotected", status.Version)
}

// openStandby opens a standby at the point that it holds.
func (r *restoreCommand) openStandby(ctx context.Context, args []string) error {
	switch {
	case r.request.Replace || r.abandon || r.input.ring+r.input.identityFile != "":
		return usagef("-at standby reads no files, so it takes no -abandon, -identity, -replace or -ring")
	case len(args) > 0 && (!r.takeOver || r.noMark):
		return usagef("-at standby takes the other ring's snapshot_dir only for the mark of -take-over")
	}
	held, err := r.inspectRing(ctx)
	switch {
	case err != nil && !errors.Is(err, errHoldsKeys):
		return err
	case held == nil:
		return errors.New("the ring is no standby; nothing was changed")
	case held.Point == "":
		return errors.New("the standby holds no complete point, because an update has not finished; nothing was changed. Restore from the other ring's files")
	}
	if err := r.do(ctx, r.checkOldAgent); err != nil {
		return err
	}
	fmt.Fprintf(r.stderr, "point: %s, %v ago\n", points.FormatTime(held.Time), time.Since(held.Time).Round(time.Second))
	from := origin{ring: held.Of, lastSaved: held.Time, needsIntent: held.Of != ""}
	if len(args) > 0 && held.Of != "" {
		from.target = args[0]
	}
	t, err := r.planTakeover(ctx, from)
	if err != nil {
		return err
	}
	info := &snapfile.Info{Agent: "standby", Time: held.Time, Chain: snapfile.Chain{From: held.Point, AllRecords: r.unprotected}}
	var noChanges bytes.Buffer
	if err := snapfile.WriteEntries(&noChanges, info, nil, func(func(*jsonl.Entry) error) error { return nil }); err != nil {
		return err
	}
	return r.restore(ctx, &noChanges, info, t)
}
