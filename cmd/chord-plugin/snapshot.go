package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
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
)

func newSnapshot(s *streams) *command {
	return newGroup(s, "snapshot", "Save, inspect and restore snapshots", "save", "inspect", "restore", "revert")
}

func (c *command) snapshotFlags() *clientFlags {
	return addClientFlagsTimeout(c.streams, c.flags, snapshotTimeout, "Time out after this `DURATION`. Default: "+printable.Duration(snapshotTimeout))
}

func newSnapshotSave(s *streams) *command {
	c := newCommand(s, "snapshot save", "FILE", "Save a point-in-time snapshot of the ring to a file")
	c.text = `Each member pauses briefly: usually for milliseconds and at most 90 ms, or up to half
a second if the members are far apart or busy. If keys change too quickly, a retry
also holds back new writes for up to half a second.

The snapshot includes tokens, policies and roles, so the command needs a token that
may manage them. It omits sessions, lock holders, and keys that are deleted when their
session ends. FILE appears only after the snapshot has been read back and verified.

With - as FILE, the snapshot goes to standard output and the summary to standard
error. The output is complete only if the exit code is 0.

With -every, the command runs until it is stopped, and adds a timestamp to each file
name: ring.snap becomes ring-20261224T180000Z.snap.`
	c.minArgs, c.maxArgs = 1, 1
	a := c.snapshotFlags()
	overwrite := c.flags.Bool("overwrite", false, "Overwrite the file if it exists")
	every := c.flags.Duration("every", 0, "Save repeatedly at this `INTERVAL`, such as 1h")
	keep := c.flags.Int("keep", 0, "With -every, keep only this `NUMBER` of files. Default: keep all")
	c.run = func(ctx context.Context, args []string) error {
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
			return a.pipeSnapshot(ctx)
		}
		if *every == 0 {
			info, err := a.saveSnapshot(ctx, args[0], *overwrite)
			if err != nil {
				return err
			}
			return a.printSnapshot(a.stdout, args[0], info, nil)
		}
		return a.saveEvery(ctx, args[0], *every, *keep)
	}
	return c
}

// saveSnapshot writes a snapshot to a file.
func (a *clientFlags) saveSnapshot(ctx context.Context, path string, overwrite bool) (info *snapfile.Info, err error) {
	p := a.progress()
	err = a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
		return atomicfile.Save(path, overwrite, func(w io.Writer) error {
			from, err := agent.Snapshot(ctx, httpapi.SnapshotQuery{})
			if err != nil {
				return err
			}
			defer from.Close() // read-only
			_, err = io.Copy(w, &progressReader{Reader: from, ctx: ctx, show: p, what: "saved"})
			return err
		}, func(path string) (err error) {
			info, err = a.readSnapshot(ctx, path, p, skipEntry)
			return err
		})
	})
	return info, errors.Join(err, p.end())
}

// pipeSnapshot writes a snapshot to standard output, verifying it as it streams.
func (a *clientFlags) pipeSnapshot(ctx context.Context) error {
	p := a.progress()
	var info *snapfile.Info
	err := a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
		from, err := agent.Snapshot(ctx, httpapi.SnapshotQuery{})
		if err != nil {
			return err
		}
		defer from.Close() // read-only
		if info, err = copySnapshot(a.stdout, &progressReader{Reader: from, ctx: ctx, show: p, what: "saved"}); err != nil {
			return fmt.Errorf("the output is not a complete snapshot: %w", err)
		}
		return nil
	})
	if err = errors.Join(err, p.end()); err != nil {
		return err
	}
	return a.printSnapshot(a.stderr, standardStream, info, nil)
}

// copySnapshot copies a snapshot and verifies it.
func copySnapshot(to io.Writer, from io.Reader) (*snapfile.Info, error) {
	w := bufio.NewWriterSize(to, 64<<10)
	info, err := snapfile.Read(io.TeeReader(from, w), nil, skipEntry)
	if failed := w.Flush(); failed != nil { // Read would report a write error as corruption
		return nil, failed
	}
	return info, err
}

func skipEntry(*jsonl.Entry) error { return nil }

// openSnapshot opens the file at path, or standard input for "-". name identifies the input in messages.
func (s *streams) openSnapshot(path string) (in io.Reader, name string, done func(), err error) {
	if path == standardStream {
		if isTerminal(s.stdin) {
			return nil, "", nil, usagef("refusing to read a snapshot from a terminal; pipe it to standard input, or specify a FILE")
		}
		return s.stdin, "standard input", func() {}, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, "", nil, err
	}
	return f, path, func() { f.Close() }, nil // read-only
}

// readSnapshot reads and verifies a whole snapshot, and calls take for each entry.
func (s *streams) readSnapshot(ctx context.Context, path string, p *progress, take func(*jsonl.Entry) error) (*snapfile.Info, error) {
	in, name, done, err := s.openSnapshot(path)
	if err != nil {
		return nil, err
	}
	defer done()
	info, err := snapfile.Read(&progressReader{Reader: in, ctx: ctx, show: p, what: "checked"}, nil, take)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, cmp.Or(ctx.Err(), err))
	}
	return info, nil
}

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
slash. With - as FILE, it reads standard input.`
	c.minArgs, c.maxArgs = 1, 1
	json := c.flags.Bool("json", false, "Print the output as JSON")
	c.run = func(ctx context.Context, args []string) error {
		a, p, parts := &clientFlags{streams: s, json: *json}, c.progress(), map[string]*snapshotPart{}
		info, err := s.readSnapshot(ctx, args[0], p, func(e *jsonl.Entry) error {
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
		return a.printSnapshot(a.stdout, args[0], info, all)
	}
	return c
}

// snapshotPart counts the keys that share a top-level prefix. An empty Name stands for all other prefixes.
type snapshotPart struct {
	Name  string `json:"name"`
	Keys  int    `json:"keys"`
	Bytes int64  `json:"bytes"`
}

func (a *clientFlags) printSnapshot(w io.Writer, path string, info *snapfile.Info, parts []*snapshotPart) error {
	if a.json {
		return printJSON(w, struct {
			Path string `json:"path"`
			*snapfile.Info
			Parts []*snapshotPart `json:"parts,omitempty"`
		}{path, info, parts})
	}
	left := ""
	if info.Fleeting > 0 {
		left = count(info.Fleeting, "key") + " that would be deleted with a session"
	}
	prefix := ""
	if info.Prefix != "" {
		prefix = fmt.Sprintf("%q (a partial snapshot cannot be restored)", info.Prefix)
	}
	if err := printPairs(w, [][2]string{
		{"checksum", "OK (SHA-256)"}, {"taken", info.Time.Local().Format(time.DateTime)}, {"ring", info.RingID}, {"version", info.Agent},
		{"prefix", prefix}, {"keys", fmt.Sprint(info.Keys)}, {"values", size(float64(info.Bytes))},
		{"records", fmt.Sprintf("%d (tokens, policies and roles)", info.Records)}, {"left out", left},
	}); err != nil || len(parts) == 0 {
		return err
	}
	rows := [][]string{{"PREFIX", "KEYS", "VALUES"}}
	for _, part := range parts {
		rows = append(rows, []string{cmp.Or(part.Name, "(others)"), fmt.Sprint(part.Keys), size(float64(part.Bytes))})
	}
	return printTable(w, rows)
}
