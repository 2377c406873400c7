//go:build nodesim

package nodesim

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// Members defer and share work between calls that follow each other within 50 ms. These callers never pause within a burst.

func startBursts(c *callers) {
	r := newRegisters(c, "u")
	c.loopAtMost(10, 4*time.Second, func() {
		if oneIn(3) {
			r.burst()
		} else {
			newOwnFolder(c).burst()
		}
	})
}

// burst has a stream of transactions at one node meet other calls.
func (r *registers) burst() {
	folder := r.unique()
	repeat := func(at *machine, kinds ...string) {
		for i := 0; i < 6 && r.unknown[folder] < maxColdUnknown && !r.over; i++ {
			r.step([]*machine{at}, folder, pick(kinds...))
		}
	}
	var calls sync.WaitGroup
	for range 2 {
		calls.Go(func() { repeat(pick(r.machines...), visitKinds...) })
	}
	repeat(pick(r.machines...), "fill", "txn")
	calls.Wait()
}

// An ownFolder has a single writer, which therefore knows what each read must return.
type ownFolder struct {
	*callers
	prefix string
	writer []*machine
	want   contents
	// maybe is what the folder holds if a write with an unknown outcome takes effect. No write follows that one.
	maybe contents
	// followed is what the change feed has shown up to cursor.
	followed contents
	cursor   backend.Cursor
}

// contents has values by key. In a change, nil deletes the key.
type contents map[string][]byte

func (c contents) equal(other contents) bool { return maps.EqualFunc(c, other, bytes.Equal) }

func (c contents) set(key string, e *backend.Entry) {
	delete(c, key)
	if e != nil {
		c[key] = e.Value
	}
}

func newOwnFolder(c *callers) *ownFolder {
	f := &ownFolder{callers: c, prefix: fmt.Sprintf("o/%d/", c.unique()), writer: []*machine{pick(c.machines...)}, want: contents{}}
	c.finally(func() { f.read("list") })
	return f
}

// burst reads at any node as soon as a few writes are acknowledged.
func (f *ownFolder) burst() {
	keys := []string{f.oddKey(), f.oddKey(), f.oddKey(), f.oddKey()}
	how := pick("list", "tree", "pages", "folders", "feed", "feed", "snapshot")
	f.read(how)
	for i := 0; i < 8 && !f.over; i++ {
		change := contents{}
		for range 3 {
			value := encode(f.unique())
			change[pick(keys...)] = pick(value, value, value, []byte{}, nil)
		}
		if !f.write(change) {
			return
		}
		if oneIn(2) {
			f.read(how)
		}
	}
}

// write commits a change, and reports whether that has succeeded.
func (f *ownFolder) write(change contents) bool {
	next := maps.Clone(f.want)
	var ops []backend.TxnOp
	for key, value := range change {
		op := backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value}
		next[key] = value
		if value == nil {
			op.Verb = backend.VerbDelete
			delete(next, key)
		}
		ops = append(ops, op)
	}
	how := pick("txn", "txn", "tx")
	if len(ops) > backend.MaxTxnOps {
		how = "tx"
	}
	what := fmt.Sprintf("%s of %d keys in %s", how, len(ops), f.prefix)
	_, outcome, _ := f.callAtOneOf(f.writer, what, func(ctx context.Context, p *process) error {
		return writeOps(ctx, p.node, ops, how)
	})
	switch outcome {
	case history.Committed:
		f.want = next
	case history.Indeterminate:
		f.maybe = next
	}
	return outcome == history.Committed
}

// read reads the whole folder. Only a "list" and a "tree" may follow an unknown outcome, because they are atomic.
func (f *ownFolder) read(how string) {
	got := contents{}
	name, _, err := f.callAt(how+" "+f.prefix, func(ctx context.Context, p *process) error {
		return f.readInto(ctx, p, got, how)
	})
	if err != nil || got.equal(f.want) || f.maybe != nil && got.equal(f.maybe) {
		return
	}
	f.failf("safety", "%s has found %.40q instead of %.40q", name, got, f.want)
}

func (f *ownFolder) readInto(ctx context.Context, p *process, got contents, how string) error {
	switch {
	case how == "pages":
		return readPages(ctx, p.node, got, backend.ListQuery{Prefix: f.prefix, Values: true, Limit: 1 + len(f.want)/3})
	case how == "folders":
		return readPages(ctx, p.node, got, backend.ListQuery{Prefix: f.prefix, Values: true, Limit: rand.N(3), Separator: "/"})
	case how == "feed":
		return f.follow(ctx, p.node, got)
	case how == "snapshot":
		return p.node.ReadInstant(ctx, func(at ringadmin.Instance) error {
			return at.Each(f.prefix, true, func(e *ringadmin.InstantEntry) error {
				got[e.Key] = bytes.Clone(e.Value)
				return nil
			})
		})
	case how != "tree":
		how = "list"
	}
	entries, err := readPrefix(ctx, p.node, f.prefix, how)
	for key, e := range entries {
		got.set(key, e)
	}
	return err
}

// readPages reads all pages of a listing, and the folders that it names.
func readPages(ctx context.Context, s storage, got contents, q backend.ListQuery) error {
	for {
		page, err := s.List(ctx, q)
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			q.After = item.Name
			if q.Separator == "" || !strings.Contains(item.Name[len(q.Prefix):], q.Separator) {
				got.set(item.Name, item.Entry)
				continue
			}
			before := len(got)
			if err := readPages(ctx, s, got, backend.ListQuery{Prefix: item.Name, Values: true}); err != nil {
				return err
			}
			if len(got) == before {
				got[item.Name] = []byte("an empty folder")
			}
		}
		if !page.More {
			return nil
		}
	}
}

// follow brings the copy up to date that the change feed maintains, and adds it to got.
func (f *ownFolder) follow(ctx context.Context, s storage, got contents) error {
	if f.cursor == "" {
		f.followed = maps.Clone(f.want)
	}
	for more := true; more; {
		res, err := s.Changes(ctx, backend.ChangesQuery{Prefix: f.prefix, Cursor: f.cursor, Entries: true})
		if err != nil {
			return err
		}
		for _, key := range res.Keys {
			e, sent := res.Entries[key]
			if value, exists := f.want[key]; exists && !sent {
				e = &backend.Entry{Value: value}
			}
			f.followed.set(key, e)
		}
		f.cursor, more = res.Cursor, res.More
	}
	maps.Copy(got, f.followed)
	return nil
}
