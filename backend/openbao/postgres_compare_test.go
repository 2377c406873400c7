//go:build postgres

package openbao

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
)

// A probe makes calls at the active server or at a standby, and notes their results.
type probe struct {
	t               *testing.T
	ctx             context.Context
	active, standby *pghost.Host
	// folder is empty when the probe begins.
	folder string
	notes  []string
}

func (p *probe) note(result any, err error) {
	switch {
	case err == nil:
		p.notes = append(p.notes, fmt.Sprint(result))
	case strings.Contains(err.Error(), "SQLSTATE 40001"):
		p.notes = append(p.notes, "conflict")
	default:
		p.t.Log(err)
		p.notes = append(p.notes, "error")
	}
}

func (p *probe) put(s pghost.Storage, key, value string) {
	p.note("ok", s.Put(p.ctx, p.folder+key, []byte(value)))
}

// create stores keys at the active server, and notes nothing.
func (p *probe) create(keys ...string) {
	for _, key := range keys {
		require.NoError(p.t, p.active.Put(p.ctx, p.folder+key, []byte("old")))
	}
}

func (p *probe) get(s pghost.Storage, key string) {
	value, found, err := s.Get(p.ctx, p.folder+key)
	if found {
		p.note(fmt.Sprintf("<%s>", value), err)
	} else {
		p.note("missing", err)
	}
}

func (p *probe) list(s pghost.Storage, prefix string) { p.note(s.List(p.ctx, p.folder+prefix)) }

func (p *probe) begin(h *pghost.Host, readOnly bool) *pghost.Tx {
	tx, err := h.Begin(p.ctx, readOnly)
	require.NoError(p.t, err)
	return tx
}

func (p *probe) commit(tx *pghost.Tx) { p.note("committed", tx.Commit(p.ctx)) }

// comparisons cover what the SDK's suites leave out. socket is set where the socket differs from PostgreSQL on purpose.
var comparisons = []struct {
	name             string
	run              func(*probe)
	postgres, socket string
}{
	{
		name:     "empty values",
		postgres: "ok <> ok <>",
		run: func(p *probe) {
			p.put(p.active.Storage, "empty", "")
			p.get(p.active.Storage, "empty")
			p.note("ok", p.active.Put(p.ctx, p.folder+"nil", nil))
			p.get(p.standby.Storage, "nil")
		},
	},
	{
		name:     "order of names",
		postgres: "[A a a-b a.b a/ a0 é] [a/ a0] [a0 é] [a0 é]",
		run: func(p *probe) {
			p.create("é", "a0", "a/b", "a/c/d", "a.b", "a-b", "a", "A")
			p.list(p.active.Storage, "")
			p.note(p.active.ListPage(p.ctx, p.folder, "a.b", 2))
			p.note(p.active.ListPage(p.ctx, p.folder, "a/", 0))
			p.note(p.active.ListPage(p.ctx, p.folder, "a/a", 0))
		},
	},
	// The SDK requires the first page to match the listing.
	{
		name:     "empty names",
		postgres: "[ / b] <old> [c] [/ b]",
		socket:   "[ / b] <old> [c] [ / b]",
		run: func(p *probe) {
			p.create("a/", "a/b", "a//c")
			p.list(p.active.Storage, "a/")
			p.get(p.active.Storage, "a/")
			p.list(p.active.Storage, "a//")
			p.note(p.active.ListPage(p.ctx, p.folder+"a/", "", 0))
		},
	},
	// In these three, the host's statement misses names or invents them. The socket answers as the adapter does.
	{
		name:     "a prefix without a slash",
		postgres: "[/ c/]",
		socket:   "[/ b c/]",
		run: func(p *probe) {
			p.create("ab", "a/b", "a/c/d", "ac/d/e")
			p.list(p.active.Storage, "a")
		},
	},
	{
		name:     "wildcards in a prefix",
		postgres: "[other/ own]",
		socket:   "[own]",
		run: func(p *probe) {
			p.create("a_c/own", "abc/other/key")
			p.list(p.active.Storage, "a_c/")
		},
	},
	{
		name:     "a backslash in a prefix",
		postgres: "[]",
		socket:   "[folder/]",
		run: func(p *probe) {
			p.create(`a\c/folder/key`)
			p.list(p.active.Storage, `a\c/`)
		},
	},
	// The ring stores no control characters.
	{
		name:     "keys that are not text",
		postgres: "error error error error ok <x>",
		socket:   "error error error error error error",
		run: func(p *probe) {
			for _, key := range []string{"a\x00b", "a\xffb", "a\nb"} {
				p.put(p.active.Storage, key, "x")
				p.get(p.active.Storage, key)
			}
		},
	},
	{
		name:     "a transaction reads its writes",
		postgres: "ok ok <new> missing [b/ c] <old> committed [b/ c]",
		run: func(p *probe) {
			p.create("a", "c")
			tx := p.begin(p.active, false)
			p.put(tx.Storage, "b/b", "new")
			p.note("ok", tx.Delete(p.ctx, p.folder+"a"))
			p.get(tx.Storage, "b/b")
			p.get(tx.Storage, "a")
			p.list(tx.Storage, "")
			p.get(p.active.Storage, "a")
			p.commit(tx)
			p.list(p.standby.Storage, "")
		},
	},
	{
		name:     "a snapshot at the active server",
		postgres: "<old> ok ok <old> [a] committed",
		run:      func(p *probe) { p.overtake(p.active) },
	},
	{
		name:     "a snapshot at a standby",
		postgres: "<old> ok ok <old> [a] committed",
		run:      func(p *probe) { p.overtake(p.standby) },
	},
	// In these three, PostgreSQL has snapshot isolation. The socket is serializable, and validates reads at the commit.
	{
		name:     "a lost update",
		postgres: "<old> ok conflict error <first>",
		socket:   "<old> ok ok conflict <first>",
		run: func(p *probe) {
			p.create("a")
			tx := p.begin(p.active, false)
			p.get(tx.Storage, "a")
			p.put(p.active.Storage, "a", "first")
			p.put(tx.Storage, "a", "second")
			p.commit(tx)
			p.get(p.active.Storage, "a")
		},
	},
	{
		name:     "write skew",
		postgres: "<old> ok ok committed",
		socket:   "<old> ok ok conflict",
		run: func(p *probe) {
			p.create("a")
			tx := p.begin(p.active, false)
			p.get(tx.Storage, "a")
			p.put(p.active.Storage, "a", "new")
			p.put(tx.Storage, "b", "new")
			p.commit(tx)
		},
	},
	{
		name:     "a blind write",
		postgres: "missing ok conflict error <first>",
		socket:   "missing ok ok committed <second>",
		run: func(p *probe) {
			tx := p.begin(p.active, false)
			p.get(tx.Storage, "b")
			p.put(p.active.Storage, "a", "first")
			p.put(tx.Storage, "a", "second")
			p.commit(tx)
			p.get(p.active.Storage, "a")
		},
	},
	// In these two, an error aborts PostgreSQL's transaction. On the socket, as with the adapter, only that call fails.
	{
		name:     "a commit after an error",
		postgres: "ok error error missing",
		socket:   "ok error committed <new>",
		run: func(p *probe) {
			tx := p.begin(p.active, false)
			p.put(tx.Storage, "a", "new")
			p.put(tx.Storage, strings.Repeat("\x00", 3000), "new")
			p.commit(tx)
			p.get(p.active.Storage, "a")
		},
	},
	{
		name:     "a write in a read-only transaction",
		postgres: "error error missing",
		socket:   "error committed missing",
		run: func(p *probe) {
			tx := p.begin(p.active, true)
			p.put(tx.Storage, "a", "new")
			p.commit(tx)
			p.get(p.active.Storage, "a")
		},
	},
	// PostgreSQL has no fence.
	{
		name:     "a write at a standby",
		postgres: "ok",
		socket:   "error",
		run:      func(p *probe) { p.put(p.standby.Storage, "a", "new") },
	},
	// The check before a write fails with the text that keeps a former holder from sealing itself.
	{
		name:     "the lock of another server",
		postgres: "false false ok active false",
		socket:   "false false ok active error",
		run: func(p *probe) {
			lock := p.standby.NewLock("core/lock", "standby")
			p.note(lock.Try(p.ctx))
			p.note(lock.Renew(p.ctx))
			p.note("ok", lock.Unlock(p.ctx))
			_, value, err := lock.Value(p.ctx)
			p.note(value, err)
			p.note(lock.IsHeld(p.ctx))
		},
	},
	// The lock is a key, as with the adapter and with Consul's API. While a renewal waits, the agent's short lock is
	// listed too. It has no value, so that operator migrate skips it.
	{
		name:     "the lock among the keys",
		postgres: "[] false",
		socket:   "[lock] false",
		run: func(p *probe) {
			names, err := p.active.List(p.ctx, "core/")
			p.note(slices.DeleteFunc(names, func(name string) bool { return name == "short-lock" }), err)
			_, found, err := p.active.Get(p.ctx, "core/short-lock")
			p.note(found, err)
		},
	},
}

// overtake writes at the active server between the reads of a transaction at h.
func (p *probe) overtake(h *pghost.Host) {
	p.create("a")
	tx := p.begin(h, true)
	p.get(tx.Storage, "a")
	p.put(p.active.Storage, "a", "new")
	p.put(p.active.Storage, "b", "new")
	p.get(tx.Storage, "a")
	p.list(tx.Storage, "")
	p.commit(tx)
}

func TestPostgresComparison(t *testing.T) {
	onBoth(t, func(t *testing.T, urls [2]string) {
		active, standby := connect(t, urls[0]), connect(t, urls[1])
		activate(t, active)
		isSocket := urls[0] != urls[1]
		for i, c := range comparisons {
			t.Run(c.name, func(t *testing.T) {
				p := &probe{t: t, ctx: t.Context(), active: active.host, standby: standby.host}
				p.folder = fmt.Sprint(i, "/")
				c.run(p)
				want := c.postgres
				if isSocket && c.socket != "" {
					want = c.socket
				}
				require.Equal(t, want, strings.Join(p.notes, " "))
			})
		}
	})
}
