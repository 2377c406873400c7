package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/s3"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// openStore returns the directory, or the folder of a bucket, at a path or URL.
func openStore(location string) (backup.Store, error) {
	if !backup.IsURL(location) {
		return backup.NewDirectory(location), nil
	}
	store, err := s3.Open(location)
	if err != nil {
		return nil, &usageError{agent.RedactError(err)}
	}
	return store, nil
}

// locateFile returns the store and the name of the file at a path or URL.
func locateFile(location string) (store backup.Store, name string, err error) {
	dir, name := filepath.Split(location)
	if backup.IsURL(dir) { // A name alone is a file, even if it begins with "s3:".
		_, key, err := backup.ParseURL(location)
		if err != nil {
			return nil, "", usagef("%s: %v", backup.RedactURL(location), err)
		}
		_, name = path.Split(key)
	}
	if name == "" {
		return nil, "", usagef("%q does not name a file; add a name, such as ring.snap", location)
	}
	store, err = openStore(location[:len(location)-len(name)])
	return store, name, err
}

// snapshotInput reads a snapshot from a file, a URL or standard input, and decrypts it.
type snapshotInput struct {
	*streams
	// identityFile is the value of -identity, and identities its contents once the input is open.
	identityFile string
	identities   backup.Identities
}

// snapshotInput adds the flags of a command that reads a snapshot.
func (c *command) snapshotInput() *snapshotInput {
	in := &snapshotInput{streams: c.streams}
	c.flags.StringVar(&in.identityFile, "identity", "", "Decrypt with the private age key in this `FILE`, or - for standard input")
	return in
}

// requireIdentities loads the file that -identity names, if any.
func (in *snapshotInput) requireIdentities() error {
	if err := in.loadIdentities(); err != nil {
		return usagef("-identity %s: %v", agent.Redact(in.identityFile), err)
	}
	return nil
}

func (in *snapshotInput) loadIdentities() (err error) {
	from := in.stdin
	if in.identityFile == "" {
		return nil
	} else if in.identityFile != standardStream {
		f, err := os.Open(in.identityFile)
		if err != nil {
			return errors.Unwrap(err) // the caller names the file
		}
		defer f.Close() // read-only
		from = f
	}
	in.identities, err = backup.ReadIdentities(from)
	return err
}

// open opens the snapshot as it is stored. name identifies it in messages.
func (in *snapshotInput) open(ctx context.Context, location string) (stored io.Reader, name string, done func(), err error) {
	switch {
	case location == standardStream && in.identityFile == standardStream:
		return nil, "", nil, usagef("the snapshot and -identity cannot both come from standard input; pipe the snapshot through age -d instead")
	case location == standardStream && isTerminal(in.stdin):
		return nil, "", nil, usagef("refusing to read a snapshot from a terminal; pipe it to standard input, or specify a FILE")
	}
	if stat, err := os.Stat(location); err == nil && stat.IsDir() {
		return nil, "", nil, usagef("%s is a directory; name a snapshot in it, or restore from it with -at TIME", location)
	}
	if err := in.requireIdentities(); err != nil {
		return nil, "", nil, err
	}
	if location == standardStream {
		return in.stdin, "standard input", func() {}, nil
	}
	store, name, err := locateFile(location)
	if err != nil {
		return nil, "", nil, err
	}
	f, err := store.Open(ctx, name)
	if err != nil {
		return nil, "", nil, err
	}
	return f, location, func() { f.Close() }, nil // read-only
}

// read reads and verifies a whole snapshot, and calls take for each entry.
func (in *snapshotInput) read(ctx context.Context, location string, p *progress, take func(*jsonl.Entry) error) (*snapfile.Info, error) {
	stored, name, done, err := in.open(ctx, location)
	if err != nil {
		return nil, err
	}
	defer done()
	plain := in.identities.Decrypt(snapfile.Input(stored))
	info, err := snapfile.Read(&progressReader{Reader: plain, ctx: ctx, show: p, what: "checked"}, nil, take)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, cmp.Or(ctx.Err(), err))
	}
	return info, nil
}

// spool returns a snapshot's plaintext, which can be read repeatedly, and its name for messages. An object is
// downloaded only once, so that an outage of the bucket cannot interrupt a restore halfway.
func (in *snapshotInput) spool(ctx context.Context, a *clientFlags, location string) (_ *spool, name string, _ error) {
	stored, name, done, err := in.open(ctx, location)
	if err != nil {
		return nil, "", err
	}
	s, err := a.newSpool(stored)
	if err != nil {
		done()
		return nil, "", fmt.Errorf("nothing was changed: %w", err)
	}
	reopen, discard := s.open, s.close
	s.open = func() io.Reader { return in.identities.Decrypt(snapfile.Input(reopen())) }
	s.close = func() { discard(); done() }
	return s, name, nil
}

// readSnapshot reads and verifies a snapshot that is not encrypted.
func (s *streams) readSnapshot(ctx context.Context, location string, p *progress, take func(*jsonl.Entry) error) (*snapfile.Info, error) {
	return (&snapshotInput{streams: s}).read(ctx, location, p, take)
}
