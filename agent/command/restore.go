package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
)

func newSnapshotRestore(s *streams) *command {
	c := newCommand(s, "snapshot restore", "FILE", "Restore the ring's data from a snapshot")
	c.text = `You can restore a snapshot into a ring of any size. The ring serves no requests
until the restore is complete. Afterward all locks are free, and every key has a new
index. Restoring into a ring that holds keys requires -replace, which deletes them.
The command first saves them to a file in the current directory, and keeps that file if
the restore fails, or if you use -at.

-tokens adds the saved tokens, and saved policies and roles replace the current ones.
The command warns about each permission that a token gains. A ring without ACLs takes
the keys of a ring with ACLs only together with its tokens.

The whole snapshot is verified before anything is changed. FILE may be
s3://BUCKET/PATH, or - for standard input. Either is buffered in an encrypted file in
the temporary directory or, without one, in the data directory or in memory.

` + pointHelp + `

If the data is another ring's, say what becomes of that ring. -take-over leaves a mark
in its snapshot_dir, and needs -no-mark for a local FILE or a copy. While the mark
exists, that ring serves no keys and saves nothing. Its tokens, policies and roles
replace this ring's, except that yours and the agent's initial_management_token stay.
With -drill, that ring stays in service.

With -standby, the ring stays closed, and the next restore with -at writes only what has
changed. Add -every to keep following. To promote such a standby, restore -at latest
-take-over. If the other ring's files are out of reach, -at standby opens it at the
point that it holds. FILE is then optional, and only says where to leave the mark.

A failed restore into an empty ring is rolled back. Otherwise, run the command
again, or run it with -abandon and no FILE, which deletes the partially restored
data and leaves the ring empty. -abandon never deletes the keys of a ring that is
serving, unless you add -replace.

Seal all Vault or OpenBao servers first. If one is active, -replace needs a confirmation
or -yes.`
	c.maxArgs = 1
	r := &restoreCommand{clientFlags: c.snapshotFlags().mutating(), input: c.pointInput()}
	c.flags.BoolVar(&r.request.Replace, "replace", false, "Delete the ring's existing keys")
	c.flags.BoolVar(&r.request.Tokens, "tokens", false, "Also restore tokens, policies and roles, keeping existing tokens")
	c.flags.BoolVar(&r.request.IgnoreSpace, "ignore-space", false, "Restore even if the snapshot seems too large for the members' disks")
	c.flags.BoolVar(&r.noSave, "no-save", false, "With -replace, do not save the existing keys first")
	c.flags.BoolVar(&r.abandon, "abandon", false, "Abandon an interrupted restore, leaving the ring empty")
	c.flags.BoolVar(&r.standby, "standby", false, "With -at, keep the ring closed, as a standby")
	c.flags.BoolVar(&r.takeOver, "take-over", false, "Replace the ring that saved the data, which then serves no keys")
	c.flags.BoolVar(&r.noMark, "no-mark", false, "With -take-over, leave no mark, so that the other ring can still serve")
	c.flags.BoolVar(&r.drill, "drill", false, "Open a copy of the ring that saved the data, which stays in service")
	c.flags.BoolVar(&r.unprotected, "unprotected", false, "With -at standby, state that the other ring had no ACLs, if the standby does not know")
	c.flags.DurationVar(&r.every, "every", 0, "With -standby, follow the latest point at this `INTERVAL`, such as 5m")
	c.flags.BoolVar(&r.yes, "yes", false, "Do not ask for confirmation after a warning")
	c.run = func(ctx context.Context, args []string) error {
		if err := r.checkFlags(); err != nil {
			return err
		}
		switch {
		case r.input.at == atOwnPoint:
			return r.openStandby(ctx, args)
		case r.input.at != "" && len(args) == 0:
			return usagef("-at needs the directory or bucket with the snapshots")
		case r.abandon == (len(args) == 1):
			return usagef("expected either FILE or -abandon\nUsage: %s", c.usageLine())
		case r.abandon:
			return r.restore(ctx, nil, &snapfile.Info{}, nil)
		case r.input.at != "":
			return r.restorePoint(ctx, args[0])
		}
		return r.restoreFile(ctx, args[0])
	}
	return c
}

// restoreCommand holds the flags of snapshot restore.
type restoreCommand struct {
	*clientFlags
	input                *pointInput
	request              httpapi.RestoreRequest // without its Snapshot
	abandon, noSave, yes bool
	standby              bool
	takeOver, drill      bool
	noMark, unprotected  bool
	every                time.Duration
}

func (r *restoreCommand) checkFlags() error {
	switch {
	case r.noSave && !r.request.Replace:
		return usagef("-no-save requires -replace")
	case r.abandon && r.input.at+r.input.ring != "":
		return usagef("-abandon takes neither -at nor -ring")
	}
	return cmp.Or(r.checkIntentFlags(), r.checkStandbyFlags())
}

// restoreFile verifies and restores a snapshot.
func (r *restoreCommand) restoreFile(ctx context.Context, location string) error {
	again, name, err := r.input.spool(ctx, r.clientFlags, location, nil)
	if err != nil {
		return err
	}
	defer again.close()
	p := r.progress()
	info, err := snapfile.Read(&progressReader{Reader: again.open(), ctx: ctx, show: p, what: "checked"}, nil, skipEntry)
	if err = errors.Join(cmp.Or(ctx.Err(), again.err, err), p.end()); err != nil {
		return fmt.Errorf("nothing was changed: %s: %w", name, err)
	}
	from := origin{ring: backup.RingLabel(info.RingID, info.RingName), lastSaved: info.Time}
	dir, file := filepath.Split(location)
	if backup.IsURL(location) && backup.IsBesideMarks(file, from.ring) { // A local file is usually a copy.
		from.target = dir
	}
	t, err := r.planTakeover(ctx, from)
	if err != nil {
		return err
	}
	return r.restore(ctx, again.open(), info, t)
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
func (a *clientFlags) watchKeys(ctx context.Context, agent *httpapi.Client, total int) (stop func() error) {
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
				text := fmt.Sprintf("restoring %s: about %d stored on this agent", count(total, "key"), status.Keys)
				_ = p.show(time.Now(), text) // a display error must not abort the restore
			}
		}
	}()
	return func() error {
		cancel()
		return <-ended
	}
}

// restore sends a verified snapshot, which is nil for -abandon, and prints the result. t is nil unless the ring
// replaces another.
func (r *restoreCommand) restore(ctx context.Context, snapshot io.Reader, info *snapfile.Info, t *takeover) error {
	return r.withClient(func(agent *httpapi.Client) (err error) {
		var earlier earlierKeys
		if r.request.Replace { // otherwise the agent refuses a ring that has keys
			// The restore itself ends all terms.
			if err := r.newHostGuard(agent, r.yes).confirm(ctx, activeserver.OfTree("")); err != nil {
				return err
			}
			earlier, err = r.saveEarlierKeys(ctx)
			if err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, r.timeout)
		defer cancel()
		if err := r.checkNoStandby(ctx, agent); err != nil {
			return err
		}
		if err := r.beginTakeover(ctx, agent, t); err != nil {
			return errors.Join(err, earlier.discard())
		}
		req := r.request
		req.Snapshot = snapshot
		stop := r.watchKeys(ctx, agent, info.Keys)
		done, err := agent.Restore(ctx, req)
		shown := stop()
		r.endTakeover(ctx, agent, t, err)
		if err = errors.Join(err, shown); err != nil {
			return earlier.onFailure(ctx, agent, err)
		}
		if r.standby && earlier.path != "" {
			fmt.Fprintf(r.stderr, "keeping %s, which may have writes that the other ring lacks\n", earlier.path)
			return r.printRestored(done, info)
		}
		if r.input.at != "" && earlier.path != "" {
			fmt.Fprintf(r.stderr, "keeping %s. To go back, restore that file with -replace; otherwise delete it\n", earlier.path)
			return r.printRestored(done, info)
		}
		return errors.Join(r.printRestored(done, info), earlier.discard())
	})
}

func (r *restoreCommand) printRestored(done *httpapi.Restored, info *snapfile.Info) error {
	missed := append([]string{}, done.MissedMembers()...) // never null in JSON
	for _, warning := range done.Warnings() {
		fmt.Fprintln(r.stderr, "warning:", warning)
	}
	left := leftOutOf(info, r.request.Tokens || r.request.TakeOver || r.standby)
	if r.json {
		result := map[string]any{"keys": done.Keys, "tokens": done.Tokens, "left_out": left, "missed_members": missed, "warnings": done.Warnings()}
		if r.input.at != "" {
			result["point"] = info.Time
		}
		return printJSON(r.stdout, result)
	}
	text := fmt.Sprintf("restored: %s, %s\n", count(done.Keys, "key"), count(done.Tokens, "token"))
	switch {
	case info.Chain.Hold != "":
		text = fmt.Sprintf("%s: %s written\n", standby.Describe(standby.Parse(info.Chain.Hold)), count(done.Keys, "key"))
	case info.Chain.From != "":
		text = fmt.Sprintf("promoted the standby: %s changed, %s\n", count(done.Keys, "key"), count(done.Tokens, "token"))
	}
	if left.Records > 0 {
		text += "left out: the snapshot's tokens, policies and roles, because -tokens was not given\n"
	}
	if left.SessionKeys > 0 {
		text += fmt.Sprintf("left out: %s that would have been deleted with a session\n", count(left.SessionKeys, "key"))
	}
	_, err := io.WriteString(r.stdout, text)
	return err
}
