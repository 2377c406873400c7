package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

const (
	// snapshotTimeout is the default timeout for saving or restoring a snapshot.
	snapshotTimeout = 12 * time.Hour
	// maxParts is the number of top-level prefixes that snapshot inspect reports separately.
	maxParts = 100
	// maxPartName is the length in bytes at which such a prefix is truncated.
	maxPartName = 4096
	// standardStream is the file name that selects standard input or output.
	standardStream = "-"
	// recipientsVariable is the environment variable of the setting snapshot_recipients.
	recipientsVariable = "CHORD_SNAPSHOT_RECIPIENTS"
)

func newSnapshot(s *streams) *command {
	return newGroup(s, "snapshot", "Save, inspect and restore snapshots", "save", "list", "inspect", "log", "open", "restore", "revert", "forget")
}

func (c *command) snapshotFlags() *clientFlags {
	return addClientFlagsTimeout(c.streams, c.flags, snapshotTimeout, "Time out after this `DURATION`. Default: "+printable.Duration(snapshotTimeout))
}

func newSnapshotSave(s *streams) *command {
	c := newCommand(s, "snapshot save", "FILE", "Save a point-in-time snapshot of the ring to a file")
	c.text = `Each member pauses briefly, usually for milliseconds. The limit is 90 ms, or half a
second if members are busy, plus four round trips to the farthest member and eight slow
syncs. If keys change too quickly, a retry also delays new writes for up to a second.

The snapshot includes tokens, policies and roles, so the command needs a token with
acl = "write" as well as read access to all keys. The snapshot omits sessions, lock
holders, and keys that are deleted when their session ends. It is verified, and an
interrupted save leaves no FILE.

FILE may be s3://BUCKET/PATH. The server and the credentials come from the usual AWS_*
variables and files.

With - as FILE, the snapshot goes to standard output and the summary to standard
error. The output is complete only if the exit code is 0.

With -every, the command runs until it is stopped, and adds a timestamp to each file
name, and a random tag: ring.snap becomes ring-20261224T180000Z-k3x6qa2m.snap. With
encryption, the name also gets the ring's ID, its name and .age. Nothing is saved while
the ring has no keys, policies or roles, and at most one token. The ring reports a
problem if these snapshots become overdue.`
	c.minArgs, c.maxArgs = 1, 1
	a := c.snapshotFlags()
	overwrite := c.flags.Bool("overwrite", false, "Overwrite the file if it exists")
	every := c.flags.Duration("every", 0, "Save repeatedly at this `INTERVAL`, such as 1h")
	keep := c.flags.Int("keep", 0, "With -every, keep only this `NUMBER` of the ring's files. Default: keep all")
	var keys []string
	usage := "Encrypt to this public age `KEY`\nMay be repeated. Default: " + recipientsVariable
	c.flags.Func("recipient", usage, func(key string) error {
		keys = append(keys, key)
		return nil
	})
	plain := c.flags.Bool("plain", false, "Do not encrypt, even if "+recipientsVariable+" is set")
	c.run = func(ctx context.Context, args []string) error {
		recipients, err := s.chooseRecipients(keys, *plain)
		if err != nil {
			return err
		}
		switch {
		case *every < 0 || *every > 0 && *every < time.Second:
			return usagef("-every: invalid value %v; expected at least 1s", *every)
		case *keep < 0 || *keep > 0 && *every == 0:
			return usagef("-keep: invalid value %d; expected at least 1, together with -every", *keep)
		case *every > 0 && *overwrite:
			return usagef("-every and -overwrite are mutually exclusive, because -every gives each file a new name")
		case args[0] == standardStream && (*every > 0 || *overwrite):
			return usagef("-every and -overwrite require a FILE, and - means standard output")
		case args[0] == standardStream && isTerminal(s.stdout):
			return usagef("refusing to write a binary snapshot to a terminal; redirect standard output, or specify a FILE")
		case args[0] == standardStream:
			return a.pipeSnapshot(ctx, recipients)
		}
		store, name, err := locateFile(args[0])
		if err != nil {
			return err
		}
		if err := backup.CheckName(name, recipients); err != nil {
			return usagef("%v; give a public key with -recipient, or choose another name", err)
		}
		if dir, local := store.(*backup.Directory); local {
			a.leaveRoom(ctx, dir)
		}
		if *every > 0 {
			return a.saveEvery(ctx, &backup.Series{Source: a.takeSnapshot, Store: store, Name: name, Recipients: recipients, Keep: *keep}, *every)
		}
		var info *snapfile.Info
		if err := a.takeSnapshot(ctx, func(ctx context.Context, from io.Reader) (err error) {
			info, err = backup.Put(ctx, store, name, *overwrite, from, recipients)
			return err
		}); err != nil {
			return err
		}
		return a.printSaved(a.stdout, args[0], info, len(recipients) > 0)
	}
	return c
}

// chooseRecipients returns the keys of -recipient, or else those to which an agent in this environment encrypts.
func (s *streams) chooseRecipients(keys []string, plain bool) (recipients backup.Recipients, _ error) {
	origin := "-recipient"
	if plain && len(keys) > 0 {
		return nil, usagef("-plain and -recipient are mutually exclusive")
	}
	if inherited := agent.Lookup(s.environ, recipientsVariable); inherited != "" && len(keys) == 0 && !plain {
		origin, keys = recipientsVariable, []string{inherited}
	}
	for _, key := range keys {
		if err := recipients.Add(key); err != nil {
			return nil, usagef("%s: %v", origin, err)
		}
	}
	return recipients, nil
}

// checkPlainName rejects a name that looks encrypted, for a command that does not encrypt.
func checkPlainName(file string) error {
	if err := backup.CheckName(file, nil); err != nil {
		return usagef("%v; choose another name, or write to - and pipe the output through age", err)
	}
	return nil
}

// takeSnapshot is the backup.Source of the command's agent.
func (a *clientFlags) takeSnapshot(ctx context.Context, use func(context.Context, io.Reader) error) error {
	p := a.progress()
	err := a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
		from := &snapshotDownload{ctx: ctx, agent: agent}
		defer from.close()
		return use(ctx, &progressReader{Reader: from, ctx: ctx, show: p, what: "saved"})
	})
	return errors.Join(err, p.end())
}

// snapshotDownload requests a snapshot when it is first read, so that a wrong destination pauses no member.
type snapshotDownload struct {
	ctx   context.Context
	agent *httpapi.Client
	body  io.ReadCloser
}

func (d *snapshotDownload) Read(b []byte) (_ int, err error) {
	if d.body == nil {
		if d.body, err = d.agent.Snapshot(d.ctx, httpapi.SnapshotQuery{}); err != nil {
			return 0, err
		}
	}
	return d.body.Read(b)
}

func (d *snapshotDownload) close() {
	if d.body != nil {
		d.body.Close() // read-only
	}
}

// pipeSnapshot writes a snapshot to standard output, verifying it as it streams.
func (a *clientFlags) pipeSnapshot(ctx context.Context, recipients backup.Recipients) error {
	var info *snapfile.Info
	if err := a.takeSnapshot(ctx, func(_ context.Context, from io.Reader) (err error) {
		if info, err = backup.Copy(a.stdout, from, recipients); err != nil {
			return fmt.Errorf("the output is not a complete snapshot: %w", err)
		}
		return nil
	}); err != nil {
		return err
	}
	return a.printSaved(a.stderr, standardStream, info, len(recipients) > 0)
}

func skipEntry(*jsonl.Entry) error { return nil }

// progressReader displays the number of bytes read, and fails once ctx is canceled.
type progressReader struct {
	io.Reader
	ctx  context.Context
	show *progress
	what string
	read int64
	last time.Time
}

func (r *progressReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := r.Reader.Read(b)
	r.read += int64(n)
	if now := time.Now(); r.last.IsZero() {
		r.last = now
	} else if now.Sub(r.last) >= refreshInterval {
		r.last = now
		_ = r.show.show(now, r.what+": "+size(float64(r.read))) // a display error must not abort the read
	}
	return n, err
}

func newSnapshotInspect(s *streams) *command {
	c := newCommand(s, "snapshot inspect", "FILE", "Verify a snapshot and summarize its contents")
	c.text = `This command does not need an agent. It groups keys by the part before their first
slash. FILE may be s3://BUCKET/PATH, or - for standard input.`
	c.minArgs, c.maxArgs = 1, 1
	input := c.snapshotInput()
	json := c.flags.Bool("json", false, "Print the output as JSON")
	c.run = func(ctx context.Context, args []string) error {
		a, p, parts := &clientFlags{streams: s, json: *json}, c.progress(), map[string]*snapshotPart{}
		info, err := input.read(ctx, args[0], p, func(e *jsonl.Entry) error {
			if e.Record {
				return nil
			}
			name, _, deep := strings.Cut(e.Key, "/")
			if deep {
				name += "/"
			}
			name = strings.Clone(name[:min(len(name), maxPartName)])
			if parts[name] == nil && len(parts) >= maxParts {
				name = "" // all other prefixes
			}
			if parts[name] == nil {
				parts[name] = &snapshotPart{Name: name}
			}
			parts[name].Keys++
			parts[name].Bytes += int64(len(e.Value))
			return nil
		})
		if err = errors.Join(err, p.end()); err != nil {
			return err
		}
		all := make([]*snapshotPart, 0, len(parts))
		for _, part := range parts {
			all = append(all, part)
		}
		slices.SortFunc(all, func(x, y *snapshotPart) int {
			return cmp.Or(cmp.Compare(y.Bytes, x.Bytes), cmp.Compare(x.Name, y.Name))
		})
		return a.printSnapshot(a.stdout, snapshotSummary{Path: args[0], Info: info, Parts: all})
	}
	return c
}

// snapshotPart counts the keys that share a top-level prefix. An empty Name stands for all other prefixes.
type snapshotPart struct {
	Name  string `json:"name"`
	Keys  int    `json:"keys"`
	Bytes int64  `json:"bytes"`
}

// snapshotSummary is the output of the commands that write or inspect a snapshot.
type snapshotSummary struct {
	Path string `json:"path"`
	*snapfile.Info
	// Encrypted is nil unless the command has written the snapshot.
	Encrypted *bool           `json:"encrypted,omitempty"`
	Parts     []*snapshotPart `json:"parts,omitempty"`
}

// printSaved prints the summary of a snapshot that the command has written.
func (a *clientFlags) printSaved(w io.Writer, path string, info *snapfile.Info, encrypted bool) error {
	return a.printSnapshot(w, snapshotSummary{Path: path, Info: info, Encrypted: &encrypted})
}

func (a *clientFlags) printSnapshot(w io.Writer, summary snapshotSummary) error {
	if a.json {
		return printJSON(w, summary)
	}
	info, parts := summary.Info, summary.Parts
	encrypted := ""
	if summary.Encrypted != nil {
		encrypted = map[bool]string{true: "yes", false: "no"}[*summary.Encrypted]
	}
	left := ""
	if info.Fleeting > 0 {
		left = count(info.Fleeting, "key") + " that would be deleted with a session"
	}
	policies := fmt.Sprintf("%d policies", info.ACLs.Policies)
	if info.ACLs.Policies == 1 {
		policies = "1 policy"
	}
	prefix, kind := "", ""
	if info.HoldsChanges() {
		kind = "an increment, with the keys that were changed or deleted"
	}
	if info.IsPartial() {
		prefix = fmt.Sprintf("%q (a partial snapshot cannot be restored)", info.Prefix)
	}
	if err := printPairs(w, [][2]string{
		{"checksum", "OK (SHA-256)"}, {"taken", info.Time.Local().Format(time.DateTime)}, {"encrypted", encrypted},
		{"ring", info.RingID}, {"ring name", info.RingName}, {"version", info.Agent},
		{"kind", kind}, {"prefix", prefix}, {"keys", fmt.Sprint(info.Keys)}, {"values", size(float64(info.Bytes))},
		{"records", count(info.ACLs.Tokens, "token") + ", " + policies + ", " + count(info.ACLs.Roles, "role")}, {"left out", left},
	}); err != nil || len(parts) == 0 {
		return err
	}
	rows := [][]string{{"PREFIX", "KEYS", "VALUES"}}
	for _, part := range parts {
		rows = append(rows, []string{cmp.Or(part.Name, "(others)"), fmt.Sprint(part.Keys), size(float64(part.Bytes))})
	}
	return printTable(w, rows)
}
