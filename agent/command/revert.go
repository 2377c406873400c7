package command

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/migrate"
)

func newSnapshotRevert(s *streams) *command {
	c := newCommand(s, "snapshot revert", "FILE", "Restore one key or prefix while the ring keeps serving")
	c.text = `Without -apply, this is a dry run: it lists each key that differs from the snapshot,
and changes nothing. FILE is read as by snapshot restore, and verified first.

` + pointHelp + `

Keys are written one by one. The command stops if another client changes one of them
in the meantime; run it again to resume. It skips keys that a session holds. If it
fails or is interrupted, it lists the keys that it has changed.

` + activeHostHelp
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlagsTimeout(s, c.flags, migrationTimeout, migrationTimeoutUsage+migrationTimeout.String()).mutating()
	key := c.flags.String("key", "", "Restore this `KEY`")
	prefix := c.flags.String("prefix", "", "Restore the keys that begin with this `PREFIX`")
	remove := c.flags.Bool("delete", false, "Also delete the selected keys that the snapshot lacks")
	missing := c.flags.Bool("missing", false, "Only bring back the keys that have been deleted, and overwrite none")
	apply := c.flags.Bool("apply", false, "Make the changes")
	yes := c.flags.Bool("yes", false, yesUsage)
	input := c.pointInput()
	c.run = func(ctx context.Context, args []string) error {
		if (*key == "") == (*prefix == "") {
			return usagef("expected either -key or -prefix; to restore all keys, use snapshot restore")
		}
		if *missing && *remove {
			return usagef("-missing changes no existing key, so it excludes -delete")
		}
		again, name, err := input.spool(ctx, a, args[0], func(k string) bool { return strings.HasPrefix(k, *key+*prefix) })
		if err != nil {
			return err
		}
		defer again.close()
		if *apply {
			if err := input.confirmGap(ctx, a, *yes); err != nil {
				return err
			}
		}
		return a.withClient(func(agent *httpapi.Client) error {
			p := a.progress()
			r := migrate.Revert{
				Backend: agent, Path: name, Content: again.open, Selection: migrate.Selection{Only: *key + *prefix, Exact: *key != ""},
				Delete: *remove, OnlyMissing: *missing, DryRun: !*apply, Timeout: a.timeout, Show: migrationProgress(p, time.Now),
				Filtered: filteredAt(agent),
			}
			// Only the revert's own listings count as filtered, not that of the sessions.
			hidden := sync.OnceValue(agent.Hidden)
			guard := a.newHostGuard(agent, *yes)
			r.Confirm = func(ctx context.Context, changes func(prefix string) bool) error {
				hidden()
				return errors.Join(p.end(), guard.confirm(ctx, activeserver.Under(changes)))
			}
			report, err := r.Run(ctx)
			cleared := p.end()
			reloaded := guard.endTerms(ctx)
			if err != nil {
				return errors.Join(cmp.Or(again.err, err), reloaded,
					printProblems(a.stderr, report.Refused), a.printPartlyReverted(report))
			}
			if err := a.explainHiddenAs(ctx, agent, hidden(), "current keys", report.Unchanged); err != nil {
				return errors.Join(err, reloaded)
			}
			return errors.Join(a.printReverted(report), cleared, reloaded)
		})
	}
	return c
}

func (a *clientFlags) printReverted(r *migrate.RevertReport) error {
	if a.json {
		return printJSON(a.stdout, r)
	}
	w := bufio.NewWriter(a.stdout)
	fmt.Fprintf(w, "snapshot of ring %s, taken %s\n", r.Snapshot.RingID, r.Snapshot.Time.Local().Format(time.DateTime))
	reasons := map[migrate.Action]string{
		migrate.Keep:   " (not in the snapshot; see -delete)",
		migrate.Spare:  " (changed since; see -missing)",
		migrate.Skip:   " (held by a session)",
		migrate.Denied: " (the token may not read it, so -apply would change nothing)",
	}
	n := map[migrate.Action]int{}
	for _, c := range r.Changes {
		n[c.Action]++
		fmt.Fprintf(w, "%-9s  %q%s\n", c.Action, c.Key, reasons[c.Action])
	}
	format := "created: %d, overwritten: %d, deleted: %d; unchanged: %d\n"
	if !r.Applied {
		format = "would be " + format + "This was a dry run. Add -apply to make the changes.\n"
	}
	fmt.Fprintf(w, format, n[migrate.Create], n[migrate.Overwrite], n[migrate.Delete], r.Unchanged)
	return w.Flush()
}

// printPartlyReverted prints what a failed revert has changed, if anything.
func (a *clientFlags) printPartlyReverted(r *migrate.RevertReport) error {
	if len(r.Changes) == 0 {
		return nil
	}
	if a.json {
		return printJSON(a.stdout, r)
	}
	w := bufio.NewWriter(a.stdout)
	fmt.Fprintln(w, "The revert is incomplete. It has made only these changes:")
	for _, c := range r.Changes {
		doubt := ""
		if c.Outcome == migrate.Unknown {
			doubt = " (perhaps: the answer was lost)"
		}
		fmt.Fprintf(w, "%-9s  %q%s\n", c.Action, c.Key, doubt)
	}
	return w.Flush()
}
