package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/command/internal/baoconf"
	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/migrate"
)

// migrationTimeout is how long the agent may take for one page of keys or one write.
const migrationTimeout = time.Minute

const migrationTimeoutUsage = "Retry, up to five times, if a page of keys or a write takes longer than this `DURATION`\nDefault: "

func newImport(s *streams) *command {
	c := newCommand(s, "import", strings.Join(migrate.Readable(), "|")+" PATH", "Import keys from another store")
	c.text = `Formats:
  vault-file            The directory of Vault's file storage. Stop Vault first.
  vault-raft            The directory of a stopped server with Raft storage; see below.
  vault-raft-snapshot   The output of vault operator raft snapshot save.
  consul-export         The output of consul kv export.
  consul-snapshot       The output of consul snapshot save. Only keys are imported.
  json                  The output of chord-plugin export.

PATH is read twice. The first pass validates every key and compares it with the
ring. Nothing is written if a key cannot be stored, or already exists with a
different value. A Vault import also stops if the ring has other keys under
-prefix, because Vault would resurrect data that was deleted at the source.

The second pass writes the missing keys. All keys are then read back, counted and
hashed. To resume an interrupted import, run the same command again: it skips keys
that are already identical. An import that fails says what it has changed.

To move from Raft storage, stop all servers, and import vault-raft on all of them at the
same time. Only the newest directory has all acknowledged writes, so the commands wait for
each other, and import that one. They only read the directories. To shorten the outage,
first import a snapshot with -ahead, while the servers still run. The move then writes only
what has changed. After a migration back to Raft, -compare verifies the new directory.

OpenBao's data is also checked against its settings, because some of them invalidate tokens
or seal namespaces on another storage. For a snapshot, the command asks the server at
BAO_ADDR or VAULT_ADDR with bao read. Otherwise it reads /etc/openbao/openbao.hcl.

With - as PATH, any format but a directory is read from standard input and buffered
as by snapshot restore.

` + activeHostHelp
	c.minArgs, c.maxArgs = 2, 2
	a := addClientFlagsTimeout(s, c.flags, migrationTimeout, migrationTimeoutUsage+migrationTimeout.String()).mutating()
	prefix := c.flags.String("prefix", "", "Prepend this `PREFIX` to every key")
	strip := c.flags.String("strip-prefix", "", "Remove this `PREFIX` from every key before applying -prefix\nEvery key must begin with it")
	var selection migrate.Selection
	c.flags.StringVar(&selection.Only, "only", "", "Import only the keys that begin with this `PREFIX` in PATH")
	c.flags.Func("exclude", "Leave out the keys that begin with this `PREFIX` in PATH\nMay be repeated", func(prefix string) error {
		if prefix == "" {
			return errors.New("an empty prefix would leave out every key")
		}
		selection.Exclude = append(selection.Exclude, prefix)
		return nil
	})
	c.flags.StringVar(&selection.Namespace, "namespace", "", "Import the keys in the namespace with this `NAME` from a snapshot of Consul Enterprise")
	c.flags.StringVar(&selection.Partition, "partition", "", "Import the keys in the admin partition with this `NAME` from a snapshot of Consul Enterprise")
	vault := c.flags.Bool("vault", false, "Treat the keys as Vault's, after -strip-prefix: require core/keyring, and skip keys that belong to the old storage. Implied by the Vault formats")
	overwrite := c.flags.Bool("overwrite", false, "Overwrite existing keys that differ")
	others := c.flags.String("others", "", "`refuse|keep|delete`: What to do with keys under -prefix that are not in PATH\nDefault: refuse for Vault's keys, otherwise keep")
	ahead := c.flags.Bool("ahead", false, "Prepare a move with vault-raft, and let no server start on the ring until that has finished")
	missing := c.flags.Uint("missing", 0, "With vault-raft, finish the move without this `NUMBER` of servers, which are dead or out of reach")
	dryRun := c.flags.Bool("dry-run", false, "Validate and compare, but write nothing")
	compare := c.flags.Bool("compare", false, "Write nothing, and fail unless the ring has exactly the keys of PATH under -prefix")
	var serverConfigs []string
	c.flags.Func("server-config", "Take OpenBao's settings from this configuration `FILE`\nMay be repeated", func(file string) error {
		serverConfigs = append(serverConfigs, file)
		return nil
	})
	yes := c.flags.Bool("yes", false, yesUsage)
	c.run = func(ctx context.Context, args []string) error {
		if err := checkFormat(args[0], migrate.Readable()); err != nil {
			return err
		}
		if all := migrate.AllOthers(); *others != "" && !slices.Contains(all, migrate.Others(*others)) {
			return usagef("-others: invalid value %q; expected one of %q", *others, all)
		}
		if *missing > 0 && (args[0] != migrate.VaultRaft || *ahead || *dryRun) {
			return usagef("-missing applies only to %s, without -ahead and -dry-run", migrate.VaultRaft)
		}
		if (*ahead || args[0] == migrate.VaultRaft) && len(c.given("only", "exclude")) > 0 {
			return usagef("a move copies the whole storage of a server, so it takes neither -only nor -exclude")
		}
		if *compare && len(c.given("overwrite", "others", "ahead", "missing", "dry-run")) > 0 {
			return usagef("-compare writes nothing, so it takes none of -overwrite, -others, -ahead, -missing and -dry-run")
		}
		check := openBaoCheck{streams: s, format: args[0], isLeaving: *compare}
		if len(serverConfigs) > 0 {
			var err error
			check.given, err = baoconf.Read(serverConfigs...)
			if err != nil {
				return fmt.Errorf("-server-config: %w", err)
			}
		}
		path, piped := args[1], &spool{}
		if path == standardStream {
			var err error
			if piped, err = a.spoolImport(args[0]); err != nil {
				return err
			}
			defer piped.close()
			path = "standard input"
		}
		return a.withClient(func(agent *httpapi.Client) error {
			p := a.progress()
			m := migrate.Import{
				Backend: agent, Format: args[0], Path: path, Content: piped.open, Strip: *strip, Prefix: *prefix, Vault: *vault, Selection: selection,
				Overwrite: *overwrite, Others: migrate.Others(*others), DryRun: *dryRun, Timeout: a.timeout, Show: migrationProgress(p, time.Now),
				Filtered: filteredAt(agent), Ahead: *ahead, Missing: int(*missing), AcceptMinority: *yes, Waiting: a.showWaiting(),
				Compare: *compare,
			}
			m.CheckServer = func(ctx context.Context, data hostkeys.Traits) error {
				return errors.Join(p.end(), check.run(ctx, data))
			}
			guard := a.newHostGuard(agent, *yes)
			m.Confirm = func(ctx context.Context, changes func(prefix string) bool) error {
				return errors.Join(p.end(), guard.confirm(ctx, activeserver.Under(changes)))
			}
			moved, err := m.Run(ctx)
			if piped.err != nil {
				err = fmt.Errorf("nothing was written: %w", piped.err)
			}
			if cleared := p.end(); err == nil {
				err = cleared
			}
			reloaded := guard.endTerms(ctx)
			if printed := a.printImported(moved, err == nil, *compare); err == nil {
				err = printed
			}
			if err == nil && *ahead && !*dryRun {
				fmt.Fprintln(a.stderr, "No server can start on the ring until you have finished the move with import vault-raft.")
			}
			return errors.Join(err, reloaded)
		})
	}
	return c
}

// filteredAt returns a function that reports whether an agent may have left keys out of a listing.
func filteredAt(agent *httpapi.Client) func() bool {
	return func() bool { return agent.Hidden() == httpapi.HiddenByRules || agent.Hidden() == httpapi.HiddenUntold }
}

// spoolImport returns a spool of standard input, which holds a source in the given format.
func (a *clientFlags) spoolImport(format string) (*spool, error) {
	switch {
	case format == migrate.VaultFile, format == migrate.VaultRaft:
		return nil, usagef("%s cannot be read from standard input; specify the directory", format)
	case isTerminal(a.stdin):
		return nil, usagef("refusing to import from a terminal; pipe the source to standard input, or specify a PATH")
	}
	return a.newSpool(a.stdin)
}

// checkFormat returns a usage error unless format is one of allowed.
func checkFormat(format string, allowed []string) error {
	if slices.Contains(allowed, format) {
		return nil
	}
	return usagef("unknown format %q; expected one of %s", format, strings.Join(allowed, ", "))
}

// printImported prints the keys that an import rejected and, if all is set because the import completed, a
// summary.
func (a *clientFlags) printImported(m *migrate.ImportReport, all, isComparison bool) error {
	if a.json {
		return printJSON(a.stdout, m)
	}
	if err := printProblems(a.stdout, m.Refused); err != nil {
		return err
	}
	if m.Server != nil {
		fmt.Fprintf(a.stdout, "%s has applied Raft's log up to index %d\n", printable.Line(m.Server.Name), m.Server.Index)
	}
	if !all {
		return a.printPartlyImported(m)
	}
	if isComparison {
		_, err := fmt.Fprintf(a.stdout, "verified: %s equals the ring, with %s and SHA-256 %s\n", m.Path, count(m.Keys, "key"), m.SHA256)
		return err
	}
	if m.Move != nil {
		return a.printMove(m)
	}
	return a.printCopied(m)
}

// printCopied prints the summary of an import.
func (a *clientFlags) printCopied(m *migrate.ImportReport) error {
	head := fmt.Sprintf("%s, %s, in %s", count(m.Keys, "key"), size(float64(m.Bytes)), m.Path)
	if n := m.LeftOut.Count; n > 0 {
		head += fmt.Sprintf("; skipped: %d", n)
	}
	if _, err := fmt.Fprintln(a.stdout, head); err != nil {
		return err
	}
	for _, problems := range []migrate.Problems{m.LeftOut, m.Doubtful} {
		if err := printProblems(a.stdout, problems); err != nil {
			return err
		}
	}
	would := ""
	if m.DryRun {
		would = "would be "
	}
	var lines []string
	if len(m.NotImported) > 0 {
		lines = append(lines, "not imported:")
	}
	for _, kind := range slices.Sorted(maps.Keys(m.NotImported)) {
		lines = append(lines, fmt.Sprintf("  %s: %d", kind, m.NotImported[kind]))
	}
	lines = append(lines, fmt.Sprintf("%swritten: %d, overwritten: %d; unchanged: %d", would, m.Written, m.Overwritten, m.Present))
	switch {
	case m.Deleted > 0:
		lines = append(lines, fmt.Sprintf("%sdeleted (not in the source): %d", would, m.Deleted))
	case m.Others.Count > 0:
		lines = append(lines, fmt.Sprintf("kept (not in the source): %d", m.Others.Count))
	}
	if !m.Saved.IsZero() { // It may be left from a rehearsal.
		lines = append(lines, fmt.Sprintf("the snapshot is %s old, from %s UTC, and lacks any later write or revocation",
			max(0, time.Since(m.Saved)).Round(time.Second), m.Saved.Format(time.DateTime)))
	}
	if m.Verified && m.Move == nil {
		lines = append(lines, fmt.Sprintf("verified: %s read back, SHA-256 %s", count(m.Keys, "key"), m.SHA256))
	}
	_, err := fmt.Fprintln(a.stdout, strings.Join(lines, "\n"))
	return err
}

// printPartlyImported prints what a failed import has changed, if anything.
func (a *clientFlags) printPartlyImported(m *migrate.ImportReport) error {
	if m.Changed.Count+m.Uncertain.Count == 0 {
		return nil
	}
	_, err := fmt.Fprintf(a.stdout, "before the failure, written: %d, overwritten: %d, deleted: %d; uncertain: %d\n",
		m.Written, m.Overwritten, m.Deleted, m.Uncertain.Count)
	return errors.Join(err, printProblems(a.stdout, m.Uncertain), printProblems(a.stdout, m.Changed))
}

// printProblems prints one line for each key that has a problem.
func printProblems(w io.Writer, p migrate.Problems) error {
	for _, problem := range p.First {
		line := ""
		if problem.Line > 0 {
			line = fmt.Sprintf(" (line %d)", problem.Line)
		}
		if _, err := fmt.Fprintf(w, "%q%s: %s\n", problem.Key, line, problem.What); err != nil {
			return err
		}
	}
	if more := p.Count - len(p.First); more > 0 {
		_, err := fmt.Fprintf(w, "and %d more\n", more)
		return err
	}
	return nil
}

// refreshInterval is the minimum time between two progress updates.
const refreshInterval = 100 * time.Millisecond

// migrationProgress returns a callback that displays the progress of an import or export. It shows nothing
// for one that finishes within refreshInterval.
func migrationProgress(p *progress, clock func() time.Time) func(migrate.Progress) {
	last := clock()
	return func(at migrate.Progress) {
		now := clock()
		if now.Sub(last) < refreshInterval {
			return
		}
		last = now
		_ = p.show(now, migrationText(at)) // a display error must not abort the migration
	}
}

func migrationText(at migrate.Progress) string {
	text := fmt.Sprintf("%s: %s", at.Doing, count(at.Keys, "key"))
	if at.Of > 0 {
		text += fmt.Sprintf(" of %d, %s", at.Of, percent(float64(at.Keys)/float64(at.Of)))
	}
	if at.Bytes > 0 {
		text += ", " + size(float64(at.Bytes))
	}
	return text
}
