package load

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

// Made is a data set whose keys and values are generated on demand.
type Made struct {
	Count int
	// Key and Value return the key and value of entry i. Keys must increase with i.
	Key   func(i int) string
	Value func(i int) []byte
}

// Restore loads the data set into an empty ring as a snapshot, which is many times faster than writing it
// through clients.
func (m *Made) Restore(ctx context.Context, api *httpapi.Client) error {
	r, w := io.Pipe()
	go func() {
		src := snapfile.Source{Instance: generatedSource{m}, Info: snapfile.Info{Agent: "test"}}
		w.CloseWithError(src.Write(w))
	}()
	// The writer counts all keys before it emits the first byte, and an agent would not wait that long.
	snapshot := bufio.NewReader(r)
	if _, err := snapshot.Peek(1); err != nil {
		return err
	}
	done, err := api.Restore(ctx, httpapi.RestoreRequest{Snapshot: snapshot})
	_ = r.Close() // stops the writing goroutine
	if err == nil && done.Keys != m.Count {
		err = fmt.Errorf("%d of %d keys were restored", done.Keys, m.Count)
	}
	return err
}

// generatedSource presents a Made as the source of a snapshot.
type generatedSource struct{ *Made }

func (generatedSource) At() time.Time { return time.Now() }

func (m generatedSource) Each(_ string, values bool, take func(*ringadmin.InstantEntry) error) error {
	for i := range m.Count {
		value := m.Value(i)
		e := &ringadmin.InstantEntry{Entry: backend.Entry{Key: m.Key(i)}, Size: len(value)}
		if values {
			e.Value = value
		}
		if err := take(e); err != nil {
			return err
		}
	}
	return nil
}
