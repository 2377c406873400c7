package command

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// A ring that opens with the files of another either replaces that ring, or is a copy of it. Only the operator knows which.

const (
	// markTimeout bounds the marking of a replaced ring, for which the operator waits before starting the servers.
	markTimeout = 10 * time.Second
	// aliveWithin is the age of its last point below which a ring may still be running.
	aliveWithin = 2 * backup.Heartbeat
)

const intentMissing = `nothing was changed, because this data belongs to the ring %s. Repeat the command with one of these flags:
  -take-over  This ring replaces that one, which then admits no writer.
  -drill      This ring is only a copy, and that one stays in service.`

const stillRunningWarning = `warning: the other ring has saved a point only %v ago, so it may still be running.
Whatever it accepts before it learns of the takeover is lost. Stop its servers and other writers first.
`

const unmarkedWarning = `warning: the other ring will not learn of this takeover, and will serve its old data when it returns: %v
To prevent that, create an empty file named %s
`

const markFailed = `nothing was changed, because the mark that stops the other ring could not be written: %w
Use credentials that may write to %s. If there are none, add -no-mark, and keep that ring from serving yourself`

const markedNotice = "the ring %s is marked as replaced. It admits no writer within a minute, or when it returns\n"

const markStaysNotice = `The mark stays, so repeat this command. To keep the ring %s in service instead, run this there:
chord-plugin snapshot forget -promotion
`

const markDeletedNotice = `The mark is deleted, so the ring %s stays in service. If its status reports ring_replaced, run this there:
chord-plugin snapshot forget -promotion
`

const endOfDrillNotice = `This ring is no standby now. After the drill, stop its servers, and repeat this command with
-standby -replace -no-save instead of -drill. The follower then goes on.
`

func (r *restoreCommand) checkIntentFlags() error {
	switch {
	case r.takeOver && r.drill:
		return usagef("-take-over and -drill are mutually exclusive")
	case r.noMark && !r.takeOver:
		return usagef("-no-mark requires -take-over")
	case (r.takeOver || r.drill) && (r.standby || r.input.at == ""):
		return usagef("-take-over and -drill open a ring with the backups of another, so they require -at, and exclude -standby")
	}
	return nil
}

// A takeover is the replacement of another ring by the agent's.
type takeover struct {
	// ring is the backup.RingLabel of the other ring, and mark the name of the file that stops it.
	ring, mark string
	// location is the other ring's target. It is empty if that is out of reach.
	location string
	isMarked bool
}

// planTakeover requires a statement of intent if the data is that of another ring, which has last saved at the given time.
// It returns nil unless that ring is to be marked as replaced. It also decides whether that ring's tokens replace this one's.
func (r *restoreCommand) planTakeover(ctx context.Context, ring, location string, lastSaved time.Time) (*takeover, error) {
	own, err := r.ownLabel(ctx)
	r.request.TakeOver = r.takeOver && ring != own // The ring's own earlier tokens include those that it has revoked.
	switch {
	case err != nil:
		return nil, err
	case ring == own, r.drill:
		return nil, nil
	case ring == "": // The files of snapshot save -every name no ring, and none looks for a mark among them.
		return nil, nil
	case !r.takeOver:
		return nil, usagef(intentMissing, ring)
	}
	if age := time.Since(lastSaved); age < aliveWithin {
		fmt.Fprintf(r.stderr, stillRunningWarning, age.Round(time.Second))
		if err := r.requireConfirmation(ctx, r.yes); err != nil {
			return nil, err
		}
	}
	return &takeover{ring: ring, mark: backup.NewMarkName(ring, own), location: location}, nil
}

// beginTakeover leaves the mark. That precedes the restore, because the agent may finish it after this command was
// interrupted. t may be nil.
func (r *restoreCommand) beginTakeover(ctx context.Context, agent *httpapi.Client, t *takeover) error {
	switch {
	case t == nil:
		return nil
	case t.location == "":
		fmt.Fprintf(r.stderr, unmarkedWarning, "-at standby leaves no mark", t.mark+" in that ring's snapshot_dir")
		return nil
	case r.noMark:
		fmt.Fprintf(r.stderr, unmarkedWarning, "-no-mark leaves no mark", t.mark+" in "+t.location)
		return nil
	}
	// Like a restore, this read needs acl:write. Even a mark that exists only for a moment can depose a server.
	if _, err := agent.SnapshotScheduleState(ctx, backup.RestoreJob); backend.CodeOf(err) == backend.Unauthorized {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := t.useTarget(ctx, backup.PutMark); err != nil {
		_ = t.useTarget(context.WithoutCancel(ctx), removeMark) // It may have been written nevertheless.
		return fmt.Errorf(markFailed, err, t.location)
	}
	t.isMarked = true
	fmt.Fprintf(r.stderr, markedNotice, t.ring)
	return nil
}

// useTarget calls f with the other ring's target, and the name of the mark.
func (t *takeover) useTarget(ctx context.Context, f func(_ context.Context, _ backup.Store, mark string) error) error {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	store, err := openStore(t.location)
	if err != nil {
		return err
	}
	return f(ctx, store, t.mark)
}

func removeMark(ctx context.Context, s backup.Store, mark string) error {
	if err := s.Remove(ctx, mark); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// endTakeover follows the restore, whose result it is given. A ring that takes over again no longer counts as replaced
// itself, and one that has failed to take over stops no other. t may be nil.
func (r *restoreCommand) endTakeover(ctx context.Context, agent *httpapi.Client, t *takeover, failure error) {
	switch {
	case t == nil:
	case failure == nil:
		err := agent.ForgetSnapshotSchedule(ctx, backup.PromotionName, "")
		if err != nil && backend.CodeOf(err) != backend.Invalid { // Invalid means that the ring knows of no mark.
			fmt.Fprintf(r.stderr, "warning: if status reports ring_replaced, run chord-plugin snapshot forget -promotion: %v\n", err)
		}
	case !t.isMarked:
	case ctx.Err() == nil && neverOpens(failure) && t.useTarget(ctx, removeMark) == nil:
		fmt.Fprintf(r.stderr, markDeletedNotice, t.ring)
	default:
		fmt.Fprintf(r.stderr, markStaysNotice, t.ring)
	}
}

// neverOpens reports whether a failed restore is over, so that the ring will not serve its keys.
func neverOpens(failure error) bool {
	code := backend.CodeOf(failure)
	return wasRefused(failure) || code == backend.Conflict || code == backend.NotReady || code == backend.NoQuorum
}

// ownLabel returns the backup.RingLabel of the agent's ring.
func (r *restoreCommand) ownLabel(ctx context.Context) (label string, _ error) {
	err := r.withClient(func(agent *httpapi.Client) error {
		status, err := agent.Status(ctx)
		if err == nil {
			label = backup.RingLabel(status.RingID, status.RingName)
		}
		return err
	})
	return label, err
}
