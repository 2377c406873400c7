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
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// A ring that opens with the files of another either replaces that ring, or is a copy of it. Only the operator knows which.

const (
	// markTimeout bounds the marking of a replaced ring, for which the operator waits before starting the servers.
	markTimeout = 10 * time.Second
	// aliveWithin is the age of its last point below which a ring may still be running.
	aliveWithin = 2 * backup.Heartbeat
)

const intentMissing = `nothing was changed, because this data belongs to the ring %s. Repeat the command with one of these flags:
  -take-over  This ring replaces that one, which then serves no keys.
  -drill      This ring is only a copy, and that one stays in service.`

const stillRunningWarning = `warning: the other ring has saved a point only %v ago, so it may still be running.
Whatever it accepts before it learns of the takeover is lost. Stop its servers and other writers first.
`

const otherRingNotice = "This data belongs to the ring %s. The restore does not stop that ring, so make sure that its clients use only one of the two.\n"

const ownRingNotice = "This data is the ring's own, so there is nothing to take over, and no token is deleted.\n"

const noPlaceForMark = `nothing was changed, because -take-over cannot stop the other ring from here. A ring looks for the mark only in its
snapshot_dir, and this command does not name that. Name it with -at, or add -no-mark, and keep
that ring from serving yourself`

const unmarkedWarning = `warning: the other ring will not learn of this takeover, and will serve its old data when it returns.
To prevent that, %s
`

const markFailed = `nothing was changed, because the mark that stops the other ring could not be written: %w
Use credentials that may write to %s. If there are none, add -no-mark, and keep that ring from serving yourself`

const markedNotice = "the ring %s is marked as replaced in %s. With that as its snapshot_dir, it serves no keys within a minute, or when it returns\n"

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
	case (r.takeOver || r.drill) && (r.standby || r.abandon):
		return usagef("-take-over and -drill open a ring with the backups of another, so they exclude -standby and -abandon")
	}
	return nil
}

// An origin says where the data of a restore comes from.
type origin struct {
	// ring is the backup.RingLabel of the ring that has saved it, and target that ring's snapshot_dir. Each is empty if unknown.
	ring, target string
	lastSaved    time.Time
	// needsIntent is false for a single file, and for files whose names have no ring.
	needsIntent bool
}

// A takeover is the replacement of another ring by the agent's.
type takeover struct {
	origin
	// mark is the name of the file that stops the other ring.
	mark     string
	isMarked bool
}

// planTakeover requires a statement of intent if the data is that of another ring. It returns nil unless that ring is to
// be replaced. It also decides whether that ring's tokens replace this one's.
func (r *restoreCommand) planTakeover(ctx context.Context, from origin) (*takeover, error) {
	own, err := r.ownLabel(ctx)
	switch {
	case r.drill:
		return nil, nil
	case !r.takeOver && !from.needsIntent:
		if err == nil && from.ring != own && from.ring != "" { // A token that may restore need not be able to read the status.
			fmt.Fprintf(r.stderr, otherRingNotice, printable.Line(from.ring))
		}
		return nil, nil
	case err != nil:
		return nil, err
	case from.ring == own: // Its earlier tokens include those that it has revoked.
		if r.takeOver {
			fmt.Fprint(r.stderr, ownRingNotice)
		}
		return nil, nil
	case !r.takeOver:
		return nil, usagef(intentMissing, from.ring)
	case from.target == "" && !r.noMark:
		return nil, usagef(noPlaceForMark)
	}
	r.request.TakeOver = true
	age := time.Since(from.lastSaved)
	if age < aliveWithin {
		fmt.Fprintf(r.stderr, stillRunningWarning, age.Round(time.Second))
		if err := r.requireConfirmation(ctx, r.yes); err != nil {
			return nil, err
		}
	}
	return &takeover{origin: from, mark: backup.NewMarkName(from.ring, own)}, nil
}

// beginTakeover leaves the mark. That precedes the restore, because the agent may finish it after this command was
// interrupted. t may be nil.
func (r *restoreCommand) beginTakeover(ctx context.Context, agent *httpapi.Client, t *takeover) error {
	switch {
	case t == nil:
		return nil
	case r.noMark:
		fmt.Fprintf(r.stderr, unmarkedWarning, printable.Line(t.remedy()))
		return nil
	}
	// Like a restore, this read needs acl:write. Even a mark that exists only for a moment can depose a server.
	if _, err := agent.SnapshotScheduleState(ctx, backup.RestoreJob); backend.CodeOf(err) == backend.Unauthorized {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := t.useTarget(ctx, backup.PutMark); err != nil {
		_ = t.useTarget(context.WithoutCancel(ctx), removeMark) // It may have been written nevertheless.
		return fmt.Errorf(markFailed, err, t.target)
	}
	t.isMarked = true
	fmt.Fprintf(r.stderr, markedNotice, t.ring, t.target)
	return nil
}

// remedy says how to stop the other ring without this command.
func (t *takeover) remedy() string {
	switch {
	case t.ring == "":
		return "keep its agents stopped."
	case t.target == "":
		return "create an empty file named " + t.mark + " in its snapshot_dir. If it has none, keep its agents stopped."
	}
	return "create an empty file named " + t.mark + " in " + t.target
}

// useTarget calls f with the other ring's target, and the name of the mark.
func (t *takeover) useTarget(ctx context.Context, f func(_ context.Context, _ backup.Store, mark string) error) error {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	store, err := openStore(t.target)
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
