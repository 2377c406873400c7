package command

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

const (
	// maxParallelReads is how many changed keys kv watch reads at once.
	maxParallelReads = 32
	// maxKnownKeys is the size of one generation of knownIndexes.
	maxKnownKeys = 100_000
	// The baseline ends with the page that reaches maxBaselineKeys keys or maxBaselineBytes of values.
	maxBaselineKeys  = 10_000
	maxBaselineBytes = 16 << 20
)

// changeJSON is one line of kv watch -json.
type changeJSON struct {
	// Event is put, delete or cursor.
	Event       string         `json:"event"`
	Key         string         `json:"key,omitempty"`
	ModifyIndex uint64         `json:"modify_index,omitempty"`
	Entry       *entryJSON     `json:"entry,omitempty"`
	Cursor      backend.Cursor `json:"cursor,omitempty"`
}

// changePrinter prints the output of kv watch. The feed may report a key twice, or although it has not
// changed, so the printer skips a key whose state it already knows.
type changePrinter struct {
	w            io.Writer
	json, values bool
	known        knownIndexes
}

// printChanges prints a line for each key whose state is new. An entry is nil if its key does not exist.
func (p *changePrinter) printChanges(keys []string, entries []*backend.Entry) error {
	var lines bytes.Buffer
	for i, e := range entries {
		change := changeJSON{Event: "delete", Key: keys[i]}
		if e != nil {
			change.Event, change.ModifyIndex = "put", e.ModifyIndex
		}
		if p.values {
			change.Entry = toJSON(e)
		}
		if p.known.update(change.Key, change.ModifyIndex) {
			p.format(&lines, change)
		}
	}
	return p.write(&lines)
}

// printCursor prints a cursor if the output is JSON.
func (p *changePrinter) printCursor(cursor backend.Cursor) error {
	var line bytes.Buffer
	if p.json {
		p.format(&line, changeJSON{Event: "cursor", Cursor: cursor})
	}
	return p.write(&line)
}

func (p *changePrinter) format(to *bytes.Buffer, change changeJSON) {
	if p.json {
		e := json.NewEncoder(to)
		e.SetEscapeHTML(false)
		_ = e.Encode(change) // strings and numbers always encode
		return
	}
	fields := []string{change.Event, "-", quoteKeyIfNeeded(change.Key)}
	if change.ModifyIndex != 0 {
		fields[1] = strconv.FormatUint(change.ModifyIndex, 10)
	}
	if change.Entry != nil {
		fields = append(fields, quoteIfNeeded(change.Entry.Value))
	}
	to.WriteString(strings.Join(fields, "\t") + "\n")
}

func (p *changePrinter) write(lines *bytes.Buffer) error {
	text := lines.Bytes()
	if len(text) == 0 {
		return nil
	}
	if n, err := p.w.Write(text); err != nil {
		return fmt.Errorf("print the changes: %w", errors.Join(err, removePartialLine(p.w, text[:n])))
	}
	return nil
}

// quoteKeyIfNeeded quotes a key that has invisible characters, that a shell's read would trim, or that would
// look quoted.
func quoteKeyIfNeeded(key string) string {
	if strings.HasPrefix(key, `"`) || strings.TrimSpace(key) != key {
		return strconv.QuoteToGraphic(key)
	}
	return printable.Line(key)
}

// knownIndexes remembers the modify indexes of the most recently seen keys, with 0 for a deleted key. It
// stores hashes, so that its size does not depend on the keys' lengths. When the recent generation is full,
// it replaces the older one.
type knownIndexes struct{ recent, older map[[16]byte]uint64 }

// update records the index of a key, and reports whether it is new.
func (k *knownIndexes) update(key string, index uint64) bool {
	sum := sha256.Sum256([]byte(key))
	id := [16]byte(sum[:])
	before, ok := k.recent[id]
	if !ok {
		before, ok = k.older[id]
		if k.recent == nil || len(k.recent) >= maxKnownKeys {
			k.older, k.recent = k.recent, map[[16]byte]uint64{}
		}
	}
	k.recent[id] = index
	return !ok || before != index
}

// loadBaseline records the indexes of the existing keys, so that they are not printed if the feed reports
// them without a change. It must run before the first cursor is taken, or it could hide a later change.
// A failure only means that some keys remain unknown.
func (w *watch) loadBaseline(ctx context.Context, agent *httpapi.Client) {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	q := backend.ListQuery{Prefix: w.prefix, Limit: listPage, Values: true} // only entries have indexes
	for keys, size := 0, 0; keys < maxBaselineKeys && size < maxBaselineBytes; {
		page, err := agent.List(ctx, q)
		if err != nil {
			return
		}
		for _, item := range page.Items {
			w.printer.known.update(item.Name, item.Entry.ModifyIndex)
			keys, size, q.After = keys+1, size+len(item.Entry.Value), item.Name
		}
		if !page.More || len(page.Items) == 0 {
			return
		}
	}
}

// readKeys reads keys in parallel. The entry of a key that does not exist is nil.
func readKeys(ctx context.Context, agent *httpapi.Client, keys []string) ([]*backend.Entry, error) {
	entries := make([]*backend.Entry, len(keys))
	g, ctx := errgroup.WithContext(ctx)
	for i, key := range keys {
		g.Go(func() (err error) {
			entries[i], err = agent.Get(ctx, key, backend.GetOptions{})
			return err
		})
	}
	return entries, g.Wait()
}
