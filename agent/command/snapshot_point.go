package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup/points"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// pointHelp is a paragraph for the commands that have -at.
const pointHelp = `With -at, FILE is the snapshot_dir of a ring, and the command uses the last point that
was saved at or before that time. TIME is latest, an age such as 10m, or a time such as
2027-01-04T09:30:00Z, "09:30 Europe/Paris" or the output of date or journalctl. It needs
a time zone unless the local one is UTC. If the ring saved nothing shortly before that
time, the command asks before it changes any key. Merging the files takes temporary
space of twice the data.`

// gapWarning is formatted with the length of the gap, its reason, and the time of the point.
const gapWarning = `warning: the last point is %v before the requested time, %s.
It lacks the changes in between. Check the time and the location, or choose that point with -at %s.
`

// pointInput reads the state that a backup target has for a time.
type pointInput struct {
	*snapshotInput
	// at and ring are the values of the flags.
	at, ring string
	// hasGap is set once gapWarning has been printed.
	hasGap bool
	// readOnly is set for a command that never changes the ring.
	readOnly bool
}

// pointInput adds the flags of a command that reads a snapshot or a point.
func (c *command) pointInput() *pointInput {
	in := &pointInput{snapshotInput: c.snapshotInput()}
	c.flags.StringVar(&in.at, "at", "", "Use the state at this `TIME`, from the directory or bucket that FILE names")
	c.flags.StringVar(&in.ring, "ring", "", "With -at, use the files of the ring with this `ID` or name, if several have saved there")
	return in
}

// spool is like snapshotInput.spool, but follows -at. The result may lack the keys for which needed, if not nil, returns false.
func (in *pointInput) spool(ctx context.Context, a *clientFlags, location string, needed func(key string) bool) (_ *spool, name string, _ error) {
	if in.at == "" && in.ring != "" {
		return nil, "", usagef("-ring requires -at")
	}
	if in.at == "" {
		return in.snapshotInput.spool(ctx, a, location)
	}
	at, err := in.parse()
	if err != nil {
		return nil, "", err
	}
	catalog, point, err := in.find(ctx, location, at, nil)
	if err != nil {
		return nil, "", err
	}
	in.printPoint(catalog, point, at)
	merged, discard, err := in.merge(a, func(m *points.Merger) (*points.Merged, error) {
		m.Select = needed
		return m.Merge(ctx, catalog, point)
	})
	if err != nil {
		return nil, "", err
	}
	return &spool{open: merged.Open, close: discard}, location, nil
}

// parse loads -identity, and returns the time of -at, which is zero for the latest.
func (in *pointInput) parse() (time.Time, error) {
	at, err := points.ParseTime(in.at, points.Now(agent.Lookup(in.environ, "TZ")))
	if err != nil {
		return at, usagef("-at %q: %v", in.at, err)
	}
	return at, in.requireIdentities()
}

// find returns the point that a target has for a time. held is nil unless the ring is a standby.
func (in *pointInput) find(ctx context.Context, location string, at time.Time, held *ringadmin.StandbyStatus) (*points.Catalog, *points.Point, error) {
	span := points.Span{From: at, To: at}
	if held != nil { // It also matters whether the other ring is still saving.
		span.To = time.Time{}
	}
	catalog, err := in.load(ctx, location, span, held)
	if err != nil {
		return nil, nil, in.unchanged(err)
	}
	point, err := catalog.Find(ctx, in.identities, at)
	return catalog, point, in.unchanged(err)
}

// unchanged adds to an error, which may be nil, that it has done no harm.
func (in *pointInput) unchanged(err error) error {
	if _, isUsage := errors.AsType[*usageError](err); err == nil || isUsage || in.readOnly {
		return err
	}
	return fmt.Errorf("nothing was changed: %w", err)
}

// load returns the catalog of the chosen ring in a target.
func (in *pointInput) load(ctx context.Context, location string, span points.Span, held *ringadmin.StandbyStatus) (*points.Catalog, error) {
	store, err := openStore(location)
	if err != nil {
		return nil, err
	}
	all, err := points.Load(ctx, store, span)
	if errors.Is(err, syscall.ENOTDIR) || location == standardStream {
		return nil, usagef("%s is a file; name the directory of the snapshots", location)
	}
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		var folders strings.Builder
		_ = printFolders(ctx, &folders, store) // only a hint
		text := fmt.Sprintf("%s has no scheduled snapshots; name a ring's snapshot_dir\n%s", store.Path(""), &folders)
		return nil, errors.New(strings.TrimSpace(text))
	}
	catalog, err := in.chooseRing(all, cmp.Or(span.To, span.From), held)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", store.Path(""), err)
	}
	return catalog, nil
}

// chooseRing follows -ring. Without that, a standby stays with the ring whose point it holds.
func (in *pointInput) chooseRing(all []*points.Catalog, at time.Time, held *ringadmin.StandbyStatus) (*points.Catalog, error) {
	if held == nil {
		return points.ChooseRing(all, in.ring, at)
	}
	catalog, err := points.ChooseRing(all, cmp.Or(in.ring, held.Of), at)
	if err != nil {
		return nil, err
	}
	catalog.SetHeld(held.Point)
	if in.ring != "" {
		return catalog, nil
	}
	return catalog, catalog.CheckNotSuperseded(all)
}

// printPoint says which point was chosen for a time, and warns if that is too early.
func (in *pointInput) printPoint(c *points.Catalog, p *points.Point, at time.Time) {
	text := fmt.Sprintf("point: %s, %v ago", points.FormatTime(p.At), time.Since(p.At).Round(time.Second))
	if !at.IsZero() {
		text += fmt.Sprintf(", %v before the requested time", at.Sub(p.At).Round(time.Second))
	}
	if c.Ring != "" {
		text += ", of ring " + c.Ring
	}
	fmt.Fprintln(in.stderr, printable.Line(text))
	in.hasGap = !at.IsZero() && !c.ExplainsGap(p, at)
	if !in.hasGap {
		return
	}
	reason := "and there are only snapshots"
	if c.HasIncrements() {
		reason = "and the increments do not explain that"
	}
	fmt.Fprintf(in.stderr, gapWarning, at.Sub(p.At).Round(time.Second), reason, points.FormatTime(p.At))
}

// confirmGap asks before a point replaces keys, if that would undo more than was asked.
func (in *pointInput) confirmGap(ctx context.Context, a *clientFlags, yes bool) error {
	if !in.hasGap {
		return nil
	}
	return a.requireConfirmation(ctx, yes)
}

// merge calls do with a merger that shows its progress. The caller must discard the result.
func (in *pointInput) merge(a *clientFlags, do func(*points.Merger) (*points.Merged, error)) (_ *points.Merged, discard func(), _ error) {
	file, discard, err := a.newScratch()
	if err != nil {
		return nil, nil, in.unchanged(err)
	}
	p := a.progress()
	m := in.newMerger(p)
	m.Scratch = (&sections{file: file}).add
	merged, err := do(m)
	if err = errors.Join(err, p.end()); err != nil {
		discard()
		return nil, nil, in.unchanged(err)
	}
	return merged, discard, nil
}

// newMerger returns a merger, still without a Scratch, that shows its progress.
func (in *pointInput) newMerger(p *progress) *points.Merger {
	shown := time.Now()
	return &points.Merger{
		Identities: in.identities,
		Progress: func(text string) {
			if now := time.Now(); now.Sub(shown) >= refreshInterval {
				shown = now
				_ = p.show(now, text) // a display error must not abort the merge
			}
		},
		Warn: func(err error) { fmt.Fprintln(in.stderr, "warning:", errors.Join(err, p.end())) },
	}
}
