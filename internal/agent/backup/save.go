package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
)

const (
	// ringDigits is how much of the ring's ID is in a file's name.
	ringDigits = 8
	// writeBuffer is the size of the write buffer, in bytes.
	writeBuffer = 64 << 10
)

// Source is the ring of which snapshots are taken.
type Source interface {
	backend.Instant
	Status(ctx context.Context) (*backend.Status, error)
}

// Directory saves the snapshots of a ring to a directory.
type Directory struct {
	Ring Source
	Path string
	// Keep is the number of this ring's files that remain after a save.
	Keep int
	Log  hclog.Logger
}

// Save saves one snapshot, and then deletes the oldest ones. The file appears only after it has been verified.
//
// File names include the ring's ID. A new, empty ring that is started after a disaster therefore never
// deletes the snapshots that it is about to be restored from.
func (d *Directory) Save(ctx context.Context) error {
	status, err := d.Ring.Status(ctx)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.Path, 0o700); err != nil {
		return err
	}
	files := SeriesOf(filepath.Join(d.Path, fmt.Sprintf("chord-%.*s.snap", ringDigits, status.RingID)))
	if err := files.removeUnfinished(); err != nil {
		d.Log.Warn("failed to delete an unfinished snapshot", "error", err)
	}
	began := time.Now()
	path := files.At(began)
	var info *snapfile.Info
	// Overwriting needs no hard links, which some network file systems lack.
	err = atomicfile.Save(path, true, func(w io.Writer) error {
		return d.Ring.ReadInstant(ctx, func(at backend.Instance) error { return write(w, at, status) })
	}, func(path string) (err error) {
		info, err = verify(ctx, path)
		return err
	})
	if err != nil {
		return err
	}
	d.Log.Info("saved a scheduled snapshot", "file", path, "keys", info.Keys, "took", time.Since(began).Round(time.Millisecond))
	if err := files.Prune(path, d.Keep); err != nil {
		d.Log.Warn("failed to delete old snapshots", "error", err)
	}
	return nil
}

// write writes the keys, tokens, policies and roles of a cut.
func write(w io.Writer, at backend.Instance, status *backend.Status) error {
	withRecords, ok := at.(interface {
		Records() (*backend.ListResult, error)
	})
	if !ok {
		return errors.New("the snapshot would lack the ring's tokens, policies and roles")
	}
	records, err := withRecords.Records()
	if err != nil {
		return err
	}
	src := &snapfile.Source{Instance: at, Info: snapfile.Info{RingID: status.RingID, Agent: status.Version}}
	for _, it := range records.Items {
		src.Records = append(src.Records, &jsonl.Entry{Key: it.Name, Value: it.Entry.Value, Record: true})
	}
	buffered := bufio.NewWriterSize(w, writeBuffer)
	if err := src.Write(buffered); err != nil {
		return err
	}
	return buffered.Flush()
}

func verify(ctx context.Context, path string) (*snapfile.Info, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only
	return snapfile.Read(f, nil, func(*jsonl.Entry) error { return ctx.Err() })
}
