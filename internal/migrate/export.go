package migrate

import (
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// Export writes the keys of a backend to a file. All fields but Prefix, Overwrite
// and Show are required.
type Export struct {
	Backend backend.Backend
	// Format is one of Writable.
	Format string
	// Path is the output file. "-" means Out.
	Path string
	Out  io.Writer
	// Prefix restricts the export to keys with this prefix.
	Prefix string
	// Overwrite allows replacing an existing file.
	Overwrite bool
	// Instant, if not nil, returns a consistent snapshot of the keys under Prefix. If there is no Instant
	// or it returns nil, the keys are read from Backend page by page.
	Instant func(ctx context.Context) (io.ReadCloser, error)
	// Limit, if not nil, wraps the writer of the file, and may stop it from growing.
	Limit func(io.Writer) io.Writer
	// Timeout is the timeout for reading one page.
	Timeout time.Duration
	// Show, if not nil, receives progress updates.
	Show func(Progress)
}

// Run performs the export. A file is created atomically, and only after it has been verified.
func (x *Export) Run(ctx context.Context) (*ExportReport, error) {
	if x.Show == nil {
		x.Show = func(Progress) {}
	}
	f, err := formatOf(x.Format)
	if err != nil {
		return nil, err
	}
	if f.write == nil {
		return nil, fmt.Errorf("format %s can only be imported", f.name)
	}
	if err := checkReachable(ctx, x.Backend, x.Timeout); err != nil {
		return nil, err
	}
	out := &ExportReport{Format: x.Format, Path: x.Path}
	if x.Path == "-" {
		return out, x.writeAll(ctx, f.write(x.Out), out)
	}
	return out, atomicfile.Save(x.Path, x.Overwrite,
		func(w io.Writer) error {
			if x.Limit != nil {
				w = x.Limit(w)
			}
			return x.writeAll(ctx, f.write(w), out)
		},
		func(path string) error { return x.verify(ctx, &source{format: f, input: input{path: path}}, out) })
}

// writeAll writes all keys.
func (x *Export) writeAll(ctx context.Context, w writer, out *ExportReport) error {
	sums := newDigest()
	var renamed []string
	n, err := x.each(ctx, func(entry *Entry) error {
		if entry.Expires > 0 && x.Format == ConsulExport {
			out.Mortal++
			entry.Expires = 0
		}
		if x.Format == ConsulExport && path.Clean(entry.Key) != entry.Key {
			renamed = append(renamed, entry.Key)
		}
		sums.add(entry.sum())
		out.Keys++
		out.Bytes += int64(len(entry.Value))
		x.Show(Progress{Doing: "read", Keys: out.Keys, Bytes: out.Bytes})
		return w.put(entry)
	})
	if err == nil && len(renamed) > 0 {
		err = x.reportRenamed(ctx, renamed, out)
	}
	if err == nil {
		err = w.end()
	}
	out.Pages, out.SHA256 = n, sums.text()
	if err != nil {
		return interrupted(ctx, err)
	}
	return nil
}

// each calls take for every key. It returns the number of separate consistent reads that this took.
func (x *Export) each(ctx context.Context, take func(*Entry) error) (int, error) {
	if x.Instant != nil {
		from, err := x.Instant(ctx)
		if err != nil {
			return 0, err
		}
		if from != nil {
			defer from.Close() // it was only read
			_, err = snapfile.Read(snapfile.Input(from), nil, func(e *jsonl.Entry) error {
				if hostkeys.InJournal(e.Key) {
					return nil
				}
				return take(&Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, Expires: e.Expires})
			})
			return 1, err
		}
	}
	return walkPages(ctx, x.Backend, x.Timeout, backend.ListQuery{Prefix: x.Prefix, Values: true}, func(it *backend.ListItem) error {
		return take(fromBackend(it.Entry))
	})
}

// reportRenamed reports the keys that consul kv import would rename, because it cleans them as paths, and
// notes which of them would then collide.
func (x *Export) reportRenamed(ctx context.Context, renamed []string, out *ExportReport) error {
	keysPerName := map[string]int{} // number of keys that map to each name
	for _, key := range renamed {
		keysPerName[path.Clean(key)]++
	}
	_, err := walkPages(ctx, x.Backend, x.Timeout, backend.ListQuery{Prefix: x.Prefix}, func(it *backend.ListItem) error {
		if keysPerName[it.Name] > 0 && path.Clean(it.Name) == it.Name {
			keysPerName[it.Name]++
		}
		return nil
	})
	for _, key := range renamed {
		what := fmt.Sprintf("consul kv import stores it as %q", path.Clean(key))
		if keysPerName[path.Clean(key)] > 1 {
			what += ", which collides with another key: only one of them will be kept"
		}
		out.Renamed.add(key, what)
	}
	return err
}

// verify reads back the written file.
func (x *Export) verify(ctx context.Context, written *source, out *ExportReport) error {
	sums := newDigest()
	err := written.each(ctx, func(e *Entry) error {
		sums.add(e.sum())
		x.Show(Progress{Doing: "verified", Keys: sums.keys, Of: out.Keys})
		return nil
	})
	if err != nil {
		return err
	}
	if sums.keys != out.Keys || sums.text() != out.SHA256 {
		return fmt.Errorf("verification failed: read back %s with SHA-256 %s, but wrote %d with %s; the disk may be corrupting data", countKeys(sums.keys), sums.text(), out.Keys, out.SHA256)
	}
	out.Verified = true
	return nil
}
