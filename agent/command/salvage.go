package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
)

func newSalvage(s *streams) *command {
	c := newCommand(s, "salvage", "FILE|- DIR...", "Write a snapshot from the data directories of stopped members")
	c.text = `This is the last resort for a ring that cannot start. Stop all members, and name all
directories that are left, including damaged or rejected ones and stores that were set
aside, such as DIR/damaged-1. The command only reads them, and needs no agent.

It prints the state of each directory, and a line that begins with ! for each key or
range that it cannot vouch for. If there is any, it still writes FILE, and exits with 5.
With -, the snapshot goes to standard output, and those lines to standard error.

Restore FILE into a new ring with snapshot restore -tokens. See docs/recovery.md.`
	c.minArgs, c.maxArgs = 2, math.MaxInt
	overwrite := c.flags.Bool("overwrite", false, "Overwrite the file if it exists")
	c.run = func(ctx context.Context, args []string) error {
		file, dirs := args[0], args[1:]
		if err := checkSalvagePaths(file, dirs); err != nil {
			return err
		}
		if err := checkPlainName(file); err != nil {
			return err
		}
		out := c.stdout
		if file == standardStream {
			if err := c.checkBinaryOutput(); err != nil {
				return err
			}
			out = c.stderr
		}
		var info *snapfile.Info
		var printErr error
		doubts, p := 0, c.progress()
		report := func(f chord.SalvageFinding) {
			if f.Doubt {
				doubts, f.Subject = doubts+1, "! "+f.Subject
			}
			_, err := fmt.Fprintf(out, "%s: %s\n", f.Subject, f.Problem)
			printErr = cmp.Or(printErr, err)
		}
		write := func(w io.Writer) error { return chord.Salvage(ctx, w, dirs, version, report) }
		var err error
		if file == standardStream {
			info, err = streamSalvaged(c.stdout, write)
			err = cmp.Or(err, printErr)
		} else {
			err = atomicfile.Save(file, *overwrite, write, func(path string) (err error) {
				info, err = s.readSnapshot(ctx, path, p, skipEntry)
				return cmp.Or(err, printErr)
			})
		}
		if err = errors.Join(err, p.end()); err != nil {
			return err
		}
		if err := (&clientFlags{streams: s}).printSaved(out, file, info, false); err != nil || doubts == 0 {
			return err
		}
		fmt.Fprintf(c.stderr, "chord-plugin salvage: wrote %s with %s; read the lines that begin with ! before you restore it\n", file, count(doubts, "doubt"))
		return exitCode(exitDoubts)
	}
	return c
}

// streamSalvaged sends the snapshot that write produces to out, and verifies it on the way.
func streamSalvaged(out io.Writer, write func(io.Writer) error) (*snapfile.Info, error) {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		w.CloseWithError(err)
		written <- err
	}()
	info, err := backup.Copy(out, r, nil)
	r.CloseWithError(err)
	if err = cmp.Or(<-written, err); err != nil {
		return nil, fmt.Errorf("the output is not a complete snapshot: %w", err)
	}
	return info, nil
}

// checkSalvagePaths rejects swapped arguments, and a file that would change one of the directories.
func checkSalvagePaths(file string, dirs []string) error {
	if info, err := os.Stat(file); file == "" || file != standardStream && err == nil && info.IsDir() {
		return usagef("%q is not a file; name the snapshot to write first, and then the data directories", file)
	}
	if dir, _ := filepath.Split(file); backup.IsURL(dir) {
		return usagef("cannot write to the URL %s; name a file, and upload it afterward", backup.RedactURL(file))
	}
	target, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	real, err := filepath.EvalSymlinks(target)
	if err != nil {
		if real, err = filepath.EvalSymlinks(filepath.Dir(target)); err != nil {
			return usagef("cannot write %s: %w", file, err)
		}
	}
	for _, dir := range dirs {
		info, err := os.Stat(dir)
		if err != nil {
			return usagef("cannot read a data directory: %w", err)
		} else if !info.IsDir() {
			return usagef("%s is not a directory; name the snapshot to write first, and then the data directories", dir)
		}
		for path := real; file != standardStream && path != filepath.Dir(path); path = filepath.Dir(path) {
			if parent, err := os.Stat(path); err == nil && os.SameFile(parent, info) {
				return usagef("%s is inside the data directory %s, which must not change; write it to another disk", file, dir)
			}
		}
	}
	return nil
}
