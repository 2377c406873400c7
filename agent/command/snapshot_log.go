package command

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/backup/history"
	"github.com/chord-plugin/chord-plugin/internal/backup/points"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// logSpan is how far snapshot log looks back by default.
const logSpan = time.Hour

const logText = `The command counts the keys that were created, overwritten and deleted between two saved
points, for each mount of Vault or OpenBao, and for each other folder. To get something
back, pass the time under AFTER to -at, and the mount's UUID to snapshot open. Successive
rows in which keys were only created are joined. Where there are no increments, the command
compares the snapshots.

In kv version 2, each secret counts as one key, and a new version overwrites that. The names
are encrypted, but vault kv metadata get shows when a secret was written.

DIR is the snapshot_dir of a ring. TIME is as for snapshot restore -at.
` + ownFilesHelp

const onlySnapshotsNotice = `There are only snapshots here, so a newer change appears with the next one. To get back what has been
lost since the last, use -at %s. vault secrets list -detailed shows the mount's UUID.
`

func newSnapshotLog(s *streams) *command {
	c := newCommand(s, "snapshot log", "[DIR]", "Show when keys changed or vanished, by mount")
	c.text, c.maxArgs = logText, 1
	l := &logCommand{clientFlags: c.snapshotFlags(), input: &pointInput{snapshotInput: c.snapshotInput(), readOnly: true}}
	c.flags.StringVar(&l.from, "from", "", "Begin at this `TIME`\nDefault: an hour before the end")
	c.flags.StringVar(&l.to, "to", "latest", "End at this `TIME`\nDefault: latest")
	c.flags.StringVar(&l.input.ring, "ring", "", "Use the files of the ring with this `ID` or name, if several have saved there")
	c.flags.StringVar(&l.log.Only, "mount", "", "Show only the mounts or folders whose name contains this `TEXT`, such as a UUID")
	c.flags.BoolVar(&l.log.OnlyDeletions, "deleted", false, "Show only the rows in which keys were deleted")
	c.flags.BoolVar(&l.log.WithKeys, "keys", false, "Also list the keys")
	c.flags.BoolVar(&l.log.All, "all", false, "Also show tokens, leases, single versions of secrets, and the server's other bookkeeping")
	c.run = l.run
	return c
}

// logCommand holds the flags of snapshot log.
type logCommand struct {
	*clientFlags
	input    *pointInput
	from, to string
	log      history.Log
}

func (l *logCommand) run(ctx context.Context, args []string) error {
	span, err := l.parseSpan()
	if err != nil {
		return err
	}
	location, err := l.input.locate(ctx, l.clientFlags, args)
	if err != nil {
		return err
	}
	if err := l.input.requireIdentities(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	catalog, err := l.input.load(ctx, location, span, nil)
	if err != nil {
		return err
	}
	end, err := catalog.Find(ctx, l.input.identities, span.To)
	if err != nil {
		return err
	}
	p := l.progress()
	m := l.input.newMerger(p)
	m.Select = l.log.Selects
	start, err := m.Replay(ctx, catalog, span.From, end, l.log.Add)
	if err = errors.Join(err, p.end()); err != nil {
		return err
	}
	if l.log.Only != "" && l.log.IsEmpty() {
		return fmt.Errorf("-mount %q: no mount or folder has that in its name, up to the point %s. A mount's name is its UUID, "+
			"which vault secrets list -detailed shows in its namespace", l.log.Only, points.FormatTime(end.At))
	}
	folders := l.log.Folders()
	if l.json {
		return printJSON(l.stdout, map[string]any{"ring": catalog.Ring, "from": start.UTC(), "to": end.At.UTC(), "folders": folders})
	}
	fmt.Fprintf(l.stderr, "from %s to the point %s, %v ago\n", points.FormatTime(start), points.FormatTime(end.At), time.Since(end.At).Round(time.Second))
	if len(folders) == 0 {
		fmt.Fprintln(l.stderr, "no such changes were saved in that time; for others, see -from, -to and -all")
	}
	switch {
	case !span.To.IsZero():
	case !catalog.HasIncrements():
		fmt.Fprintf(l.stderr, onlySnapshotsNotice, points.FormatTime(end.At))
	case !catalog.ExplainsGap(end, time.Now()):
		fmt.Fprintln(l.stderr, "warning: the next increment is overdue, so later changes are missing. Check chord-plugin status, and the location")
	case len(folders) == 0:
		fmt.Fprintln(l.stderr, "A newer change appears with the next increment.")
	}
	return printLog(l.stdout, folders)
}

func (l *logCommand) parseSpan() (span points.Span, err error) {
	now := points.Now(agent.Lookup(l.environ, "TZ"))
	span.To, err = points.ParseTime(l.to, now)
	if err != nil {
		return span, usagef("-to %q: %v", l.to, err)
	}
	end := cmp.Or(span.To, now)
	if l.from == "" {
		return points.Span{From: end.Add(-logSpan), To: span.To}, nil
	}
	span.From, err = points.ParseTime(l.from, now)
	switch {
	case err != nil:
		return span, usagef("-from %q: %v", l.from, err)
	case span.From.IsZero() || !span.From.Before(end):
		return span, usagef("-from %q: expected a time before the end, %s", l.from, points.FormatTime(end))
	}
	return span, nil
}

func printLog(out io.Writer, folders []*history.Folder) error {
	w := bufio.NewWriter(out)
	for i, f := range folders {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintln(w, printable.Line(f.Title()))
		rows := [][]string{{"AFTER", "UNTIL", "CREATED", "OVERWRITTEN", "DELETED", "KEYS LEFT"}}
		for _, step := range f.Steps {
			row := []string{points.FormatTime(step.After), points.FormatTime(step.Until)}
			for _, n := range []int{step.Created, step.Overwritten, step.Deleted, step.Left} {
				row = append(row, strconv.Itoa(n))
			}
			rows = append(rows, row)
		}
		if err := printTable(w, rows); err != nil {
			return err
		}
		for _, step := range f.Steps {
			for _, k := range step.Keys {
				fmt.Fprintf(w, "%s  %-11s  %q\n", points.FormatTime(step.After), k.Event, k.Key)
			}
		}
	}
	return w.Flush()
}
