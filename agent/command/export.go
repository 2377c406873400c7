package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/migrate"
)

func newExport(s *streams) *command {
	c := newCommand(s, "export", "["+strings.Join(migrate.Writable(), "|")+"] FILE|-", "Export keys to a file")
	c.text = `Formats:
  json            The default. Holds everything that chord-plugin import needs.
  consul-export   For consul kv import. Does not hold expiry times. Consul cleans
                  keys as if they were paths ("a//b" becomes "a/b"), so the export
                  reports the keys that this would affect.

The export is a point-in-time view. It omits keys that are deleted when their
session ends. If the backend has no snapshots, the keys are read page by
page, and only each page is a point-in-time view.

The output is written to a temporary file, read back, counted and hashed, and then
renamed to FILE. With - as FILE it goes to standard output and is not verified.`
	c.minArgs, c.maxArgs = 1, 2
	a := addClientFlagsTimeout(s, c.flags, migrationTimeout, migrationTimeoutUsage+migrationTimeout.String())
	prefix := c.flags.String("prefix", "", "Export only the keys that begin with this `PREFIX`")
	overwrite := c.flags.Bool("overwrite", false, "Overwrite the file if it exists")
	c.run = func(ctx context.Context, args []string) error {
		if len(args) == 1 && slices.Contains(migrate.Writable(), args[0]) {
			return usagef("missing FILE after the format %s; to write to a file of that name, use ./%s", args[0], args[0])
		}
		if len(args) == 1 {
			args = []string{migrate.JSON, args[0]}
		}
		if err := checkFormat(args[0], migrate.Writable()); err != nil {
			return err
		}
		if err := checkPlainName(args[1]); err != nil {
			return err
		}
		if args[1] == "-" && a.json {
			return usagef("-json cannot be used with - as FILE, because both write to standard output")
		}
		return a.withClient(func(agent *httpapi.Client) error {
			p := a.progress()
			dir := backup.NewDirectory(filepath.Dir(args[1]))
			a.leaveRoom(ctx, dir)
			x := migrate.Export{
				Backend: agent, Format: args[0], Path: args[1], Out: a.stdout, Limit: dir.WithinRoom,
				Prefix: *prefix, Overwrite: *overwrite, Timeout: a.timeout, Show: migrationProgress(p, time.Now),
				Instant: func(ctx context.Context) (io.ReadCloser, error) {
					return trySnapshot(ctx, agent, httpapi.SnapshotQuery{Part: true, Prefix: *prefix})
				},
			}
			out, err := x.Run(ctx)
			if cleared := p.end(); err == nil {
				err = cleared
			}
			if err != nil {
				return err
			}
			return a.printExported(out)
		})
	}
	return c
}

// trySnapshot returns a snapshot stream, or nil if the agent's backend has no snapshots.
func trySnapshot(ctx context.Context, agent *httpapi.Client, q httpapi.SnapshotQuery) (io.ReadCloser, error) {
	from, err := agent.Snapshot(ctx, q)
	if backend.CodeOf(err) == backend.Invalid {
		return nil, nil
	}
	return from, err
}

// printExported prints a summary of the export. The summary goes to standard error if the keys went to
// standard output.
func (a *clientFlags) printExported(out *migrate.ExportReport) error {
	if a.json {
		return printJSON(a.stdout, out)
	}
	w := a.stdout
	if out.Path == "-" {
		w = a.stderr
	}
	done := "written"
	if out.Verified {
		done = "written and verified"
	}
	when := "point-in-time"
	if out.Pages > 1 {
		when = fmt.Sprintf("%d pages, each point-in-time", out.Pages)
	}
	_, err := fmt.Fprintf(w, "%s, %s, %s; %s; SHA-256 %s\n", count(out.Keys, "key"), size(float64(out.Bytes)), done, when, out.SHA256)
	if out.Mortal > 0 {
		_, printErr := fmt.Fprintf(w, "%s with an expiry time will never expire: %s does not store expiry times\n", count(out.Mortal, "key"), out.Format)
		err = errors.Join(err, printErr)
	}
	return errors.Join(err, printProblems(w, out.Renamed))
}
