package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// progressKeys is the number of keys between two reports of progress.
const progressKeys = 10_000

// A Merger turns the files of a point into one snapshot. Its memory does not depend on their size.
type Merger struct {
	Identities backup.Identities
	Scratch    Scratch
	// Select, if not nil, selects the keys.
	Select func(key string) bool
	// Hold is as in snapfile.Chain.
	Hold string
	// NeedsRecords makes a promotion fail if the records cannot be read.
	NeedsRecords bool
	// Progress is called with a description of the work, and Warn for a bad file that the merge can do without.
	Progress func(text string)
	Warn     func(error)
}

// Merged is a snapshot in a Scratch.
type Merged struct {
	Info snapfile.Info
	Open func() io.Reader
}

// Merge verifies and merges the files of a point. If one is damaged or foreign, the error names it and the nearest points
// that do not need it. If increments lead there from the point held, the result has only their changes, unless a whole
// load is much cheaper.
func (m *Merger) Merge(ctx context.Context, c *Catalog, p *Point) (*Merged, error) {
	for {
		merged, err := m.mergeCheapest(ctx, c, p)
		if err == nil {
			return merged, nil
		}
		if err := m.excludeBadFile(ctx, c, p, err); err != nil {
			return nil, err
		}
	}
}

func (m *Merger) mergeCheapest(ctx context.Context, c *Catalog, p *Point) (*Merged, error) {
	if p.followsHeld && !c.isTooLongToFollow(p) {
		x := m.newMerge(ctx, c)
		if err := x.readChanges(p); err != nil {
			return nil, err
		}
		changes, err := x.write(p, snapfile.Chain{Hold: m.Hold, From: c.held, AllRecords: !x.lacksRecords})
		if err != nil || !c.isTooMuchToWrite(ctx, m.Identities, p, changes.Info.Keys) {
			return changes, err
		}
	}
	x := m.newMerge(ctx, c)
	if err := x.read(routeTo(p)); err != nil {
		return nil, err
	}
	return x.write(p, snapfile.Chain{Hold: m.Hold, AllRecords: m.Hold != ""})
}

func (m *Merger) newMerge(ctx context.Context, c *Catalog) *merge {
	keys := newSorter(m.Scratch)
	return &merge{Merger: m, ctx: ctx, catalog: c, keys: keys, sink: keys}
}

// excludeBadFile handles the failure to read a route. It returns nil if there is another route to p, as there is
// around a snapshot.
func (m *Merger) excludeBadFile(ctx context.Context, c *Catalog, p *Point, failure error) error {
	bad, ok := errors.AsType[*badFileError](failure)
	if !ok {
		return failure
	}
	c.exclude(bad.point)
	for grew := bad.point.IsSnapshot(); grew && !p.restorable() && p.beginsUnlisted(); {
		var err error
		if grew, err = c.listEarlier(ctx); err != nil {
			return errors.Join(failure, err)
		}
	}
	if bad.point == p || !p.restorable() {
		return fmt.Errorf("%w%s", failure, c.nearest(ctx, m.Identities, p.At))
	}
	m.Warn(fmt.Errorf("%w; reaching the point through other files", failure))
	return nil
}

// A badFileError means that a file is not what its name says. Trying again would not help.
type badFileError struct {
	point *Point
	error
}

var errForeign = errors.New("the file does not belong here")

// A sink takes the selected entries of each file that is read.
type sink interface {
	add(*jsonl.Entry) error
	endFile(*Point) error
}

// merge is one attempt to merge a route.
type merge struct {
	*Merger
	ctx     context.Context
	catalog *Catalog
	// sink is keys, unless the changes are only reported.
	keys *sorter
	sink sink
	// last is the metadata of the file that was read last, and records are the newest that any file had.
	last    snapfile.Info
	records []*jsonl.Entry
	// lacksRecords is set if the file that has them could not be read.
	lacksRecords bool
	// onlyRecords makes it ignore further keys. handled counts the entries of the current step.
	onlyRecords bool
	handled     int
}

// read applies the files of a route.
func (x *merge) read(route []*Point) error {
	done := 0
	return eachFile(x.ctx, x.catalog.store, route, func(p *Point, open opener) error {
		done++
		step := fmt.Sprintf("checking file %d of %d", done, len(route))
		x.Progress(step)
		x.handled = 0
		err := x.readFile(p, open, step)
		if err == nil || x.ctx.Err() != nil {
			return x.ctx.Err()
		}
		err = fmt.Errorf("%s: %w", x.catalog.store.Path(p.File.Name), err)
		// If the key fits other files, this one is damaged, or was saved with other settings.
		otherKey := errors.Is(err, snapfile.ErrWrongKey) && x.catalog.keyFits(x.ctx, x.Identities)
		if errors.Is(err, snapfile.ErrDamaged) || errors.Is(err, errForeign) || otherKey {
			return &badFileError{p, err}
		}
		return err
	})
}

func (x *merge) readFile(p *Point, open opener, step string) error {
	f, err := open()
	if err != nil {
		return err
	}
	defer f.Close() // read-only
	_, err = snapfile.Read(x.Identities.Decrypt(snapfile.Input(f)), func(info *snapfile.Info) error {
		if why := x.describeMismatch(p, info); why != "" {
			return fmt.Errorf("%w: %s", errForeign, why)
		}
		x.last = *info
		if info.Records > 0 {
			x.records = nil
		}
		return nil
	}, func(e *jsonl.Entry) error {
		switch {
		case e.Record:
			x.records = append(x.records, e)
		case !x.onlyRecords && (x.Select == nil || x.Select(e.Key)):
			if err := x.sink.add(e); err != nil {
				return err
			}
		}
		return x.count(step)
	})
	if err != nil {
		return err
	}
	return x.sink.endFile(p)
}

// describeMismatch says why a file cannot be the one of a point, or returns "".
func (x *merge) describeMismatch(p *Point, info *snapfile.Info) string {
	ringID, _, _ := strings.Cut(x.catalog.Ring, "-")
	followsSnapshot := x.last.RingID != "" && !x.last.HoldsChanges()
	switch {
	case !strings.HasPrefix(info.RingID, ringID):
		return fmt.Sprintf("it is of the ring %q", info.RingID)
	case p.IsSnapshot() && info.Prefix != "":
		return "it is no complete snapshot"
	case p.IsSnapshot():
		return ""
	case info.Chain.Increment == "":
		return "it is no increment"
	case info.Chain.Increment != p.File.Name:
		return fmt.Sprintf("it was saved as %q", info.Chain.Increment)
	case followsSnapshot && !info.Chain.BaseTime.Equal(x.last.Time):
		return fmt.Sprintf("it follows a snapshot of %s, but %s is of %s",
			info.Chain.BaseTime.Format(time.RFC3339Nano), p.previous.File.Name, x.last.Time.Format(time.RFC3339Nano))
	}
	return ""
}

// count reports the progress of a step, and fails once the merge is canceled.
func (x *merge) count(step string) error {
	x.handled++
	if x.handled%progressKeys == 0 {
		x.Progress(fmt.Sprintf("%s: %d keys", step, x.handled))
	}
	return x.ctx.Err()
}

// write writes what has been read.
func (x *merge) write(p *Point, as snapfile.Chain) (*Merged, error) {
	if err := x.keys.flush(); err != nil {
		return nil, err
	}
	info := snapfile.Info{RingID: x.last.RingID, RingName: x.last.RingName, Time: p.At, Chain: as}
	info.Agent = cmp.Or(x.last.Agent, "unknown") // A promotion may have read no file.
	info.Fleeting = x.last.Fleeting
	pass := 0
	each := func(take func(*jsonl.Entry) error) error {
		pass++
		step := fmt.Sprintf("merging, pass %d of 2", pass)
		x.handled = 0
		return x.keys.each(func(e *jsonl.Entry) error {
			if err := x.count(step); err != nil || e.Deleted && !info.HoldsChanges() {
				return err
			}
			return take(e)
		})
	}
	open, err := x.Scratch(func(w io.Writer) error { return snapfile.WriteEntries(w, &info, x.records, each) })
	return &Merged{Info: info, Open: open}, err
}
