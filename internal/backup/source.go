package backup

import (
	"bufio"
	"context"
	"errors"
	"io"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// Source takes a snapshot, and lets use read it.
type Source func(ctx context.Context, use func(context.Context, io.Reader) error) error

// IsClosed reports whether a call has failed because a restore has closed the ring, or another ring has replaced it.
// That may last for any time, and is no fault of a schedule. Only the text sets these errors apart in the HTTP API.
func IsClosed(err error) bool {
	if backend.CodeOf(err) != backend.NotReady {
		return false
	}
	return phrase.In(err, phrase.RingClosed) || phrase.In(err, phrase.RestoreTookOver) || phrase.In(err, phrase.RingReplaced)
}

// Node is a node in this process.
type Node interface {
	ringadmin.Instant
	Status(ctx context.Context) (*ringadmin.Status, error)
}

// SourceOf returns a source of snapshots of a node's ring.
func SourceOf(n Node) Source {
	return func(ctx context.Context, use func(context.Context, io.Reader) error) error {
		status, err := n.Status(ctx)
		if err != nil {
			return err
		}
		var writing sync.WaitGroup
		defer writing.Wait()
		r, w := io.Pipe()
		defer r.Close() // stops the writer
		// If use hangs on its target, the writer must still release the node's store.
		defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
		writing.Go(func() {
			w.CloseWithError(n.ReadInstant(ctx, func(at ringadmin.Instance) error { return write(w, at, status) }))
		})
		return use(ctx, r)
	}
}

// write writes the keys, tokens, policies and roles of a cut.
func write(w io.Writer, at ringadmin.Instance, status *ringadmin.Status) error {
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
	src := &snapfile.Source{Instance: at, Records: recordLines(records)}
	src.RingID, src.RingName, src.Agent = status.RingID, status.RingName, status.Version
	buffered := bufio.NewWriterSize(w, writeBuffer)
	if err := src.Write(buffered); err != nil {
		return err
	}
	return buffered.Flush()
}

func recordLines(records *backend.ListResult) (lines []*jsonl.Entry) {
	for _, it := range records.Items {
		lines = append(lines, &jsonl.Entry{Key: it.Name, Value: it.Entry.Value, Record: true})
	}
	return lines
}
