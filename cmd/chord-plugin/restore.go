package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
)

func newSnapshotRestore(s *streams) *command {
	c := newCommand(s, "snapshot restore", "FILE", "Restore the ring's data from a snapshot")
	c.text = `You can restore a snapshot into a ring of any size. The ring serves no requests
until the restore is complete. Afterward all locks are free, and every key has a new
index. Restoring into a ring that holds keys requires -replace, which deletes them,
so save a snapshot first. Tokens, policies and roles are restored only with -tokens.
Saved policies and roles then replace the current ones, and the command warns about
each permission that a token gains.

The whole snapshot is verified before anything is changed. FILE may be
s3://BUCKET/PATH, or - for standard input. Either is buffered in an encrypted file in
the temporary directory or, without one, in the data directory or in memory.

A failed restore into an empty ring is rolled back. Otherwise, run the command
again, or run it with -abandon and no FILE, which deletes the partially restored
data and leaves the ring empty. -abandon never deletes the keys of a ring that is
serving, unless you add -replace.

Seal all Vault or OpenBao servers first, and restart them afterward. If one is
active, -replace prints a warning, and asks for confirmation at a terminal.`
	c.maxArgs = 1
	a := c.snapshotFlags().mutating()
	req := httpapi.RestoreRequest{}
	c.flags.BoolVar(&req.Replace, "replace", false, "Delete the ring's existing keys")
	c.flags.BoolVar(&req.Tokens, "tokens", false, "Also restore tokens, policies and roles, keeping existing tokens")
	c.flags.BoolVar(&req.IgnoreSpace, "ignore-space", false, "Restore even if the snapshot seems too large for the members' disks")
	abandon := c.flags.Bool("abandon", false, "Abandon an interrupted restore, leaving the ring empty")
	yes := c.flags.Bool("yes", false, yesUsage)
	input := c.snapshotInput()
	c.run = func(ctx context.Context, args []string) error {
		switch {
		case *abandon == (len(args) == 1):
			return usagef("expected either FILE or -abandon\nUsage: %s", c.usageLine())
		case *abandon:
			return a.restoreSnapshot(ctx, req, leftOut{}, *yes)
		}
		again, name, err := input.spool(ctx, a, args[0])
		if err != nil {
			return err
		}
		defer again.close()
		p := a.progress()
		info, err := snapfile.Read(&progressReader{Reader: again.open(), ctx: ctx, show: p, what: "checked"}, nil, skipEntry)
		if err = errors.Join(cmp.Or(ctx.Err(), again.err, err), p.end()); err != nil {
			return fmt.Errorf("nothing was changed: %s: %w", name, err)
		}
		req.Snapshot = again.open()
		return a.restoreSnapshot(ctx, req, leftOutOf(info, req.Tokens), *yes)
	}
	return c
}

// leftOut counts the data of the saved ring that a restore does not bring back.
type leftOut struct {
	// Records counts the records of tokens, policies and roles.
	Records int `json:"records"`
	// SessionKeys counts keys that are deleted when their session ends. Snapshots omit them.
	SessionKeys int `json:"session_keys"`
}

func leftOutOf(info *snapfile.Info, tokens bool) leftOut {
	if tokens {
		return leftOut{SessionKeys: info.Fleeting}
	}
	return leftOut{Records: info.Records, SessionKeys: info.Fleeting}
}

// watchKeys displays the agent's key count until stop is called.
func (a *clientFlags) watchKeys(ctx context.Context, agent *httpapi.Client) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended, p := make(chan error), a.progress()
	go func() {
		tick := time.NewTicker(refreshInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				ended <- p.end()
				return
			}
			if status, err := agent.Status(ctx); err == nil && status.Keys > 0 {
				_ = p.show(time.Now(), "restoring: about "+count(int(status.Keys), "key")+" stored on this agent") // a display error must not abort the restore
			}
		}
	}()
	return func() error {
		cancel()
		return <-ended
	}
}

// missedWarning is formatted with the names of the members that a restore could not clear.
const missedWarning = `warning: down during the restore: %s
A write from before the restore that was never acknowledged may have reached only such a
member. It can still appear, under a key that the snapshot lacks. To rule that out, start
the member with an empty data directory (see "Replace a member's data" in docs/recovery.md).
`

func (a *clientFlags) restoreSnapshot(ctx context.Context, req httpapi.RestoreRequest, left leftOut, yes bool) error {
	return a.withClient(func(agent *httpapi.Client) error {
		if req.Replace { // otherwise the agent refuses a ring that has a host's keys
			if err := a.confirmUnderHost(ctx, agent, yes, everyPrefix); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, a.timeout)
		defer cancel()
		stop := a.watchKeys(ctx, agent)
		done, err := agent.Restore(ctx, req)
		if err = errors.Join(err, stop()); err != nil {
			return err
		}
		missed := append([]string{}, done.MissedMembers()...) // never null in JSON
		if len(missed) > 0 {
			fmt.Fprintf(a.stderr, missedWarning, strings.Join(missed, ", "))
		}
		for _, warning := range done.Warnings() {
			fmt.Fprintln(a.stderr, "warning:", warning)
		}
		if a.json {
			return printJSON(a.stdout, map[string]any{"keys": done.Keys, "tokens": done.Tokens, "left_out": left, "missed_members": missed, "warnings": done.Warnings()})
		}
		text := fmt.Sprintf("restored: %s, %s\n", count(done.Keys, "key"), count(done.Tokens, "token"))
		if left.Records > 0 {
			text += "left out: the snapshot's tokens, policies and roles, because -tokens was not given\n"
		}
		if left.SessionKeys > 0 {
			text += fmt.Sprintf("left out: %s that would have been deleted with a session\n", count(left.SessionKeys, "key"))
		}
		_, err = io.WriteString(a.stdout, text)
		return err
	})
}
