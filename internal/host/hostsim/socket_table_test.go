package hostsim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

const (
	groupFolder = "logical/identity/packer/group/buckets/"
	mountFolder = "core/mounts/"
	// tableNames is the number of names that clients create and delete.
	tableNames = 4
)

// A table is a folder that a host loads when it takes over, and from then on knows only from its own writes. Each
// attempt to create a name stores a new row, NAME.NUMBER, so no later write repairs a row that the host has missed.
type table struct {
	*role
	h      *stockHost
	folder string
	// rows is indexed by name.
	rows map[string]string
}

func (h *stockHost) newTable(r *role, folder string) *table {
	return &table{role: r, h: h, folder: folder, rows: map[string]string{}}
}

// keepChanging loads the table. It is then a client that changes one name at a time, whenever wanted returns true.
func (t *table) keepChanging(wanted func() bool) {
	c := t.c
	c.writing.Add(1)
	defer c.writing.Add(-1)
	if !t.load() {
		t.end()
	}
	for wait(t.ctx, c.upTo(4*c.cfg.Pause)) && !c.resting.Load() {
		if !wanted() {
			continue
		}
		name := fmt.Sprint(c.IntN(tableNames))
		if t.toggle(name, c.upTo(60*ms)) != nil {
			_ = t.toggle(name, time.Minute) // The client tries once more, at once.
		}
		t.judgeView()
	}
}

func (t *table) load() bool {
	rows, err := t.h.sql.Host.List(t.ctx, t.folder)
	for _, row := range rows {
		name, _, _ := strings.Cut(row, ".")
		if t.rows[name] != "" {
			t.c.failf("safety", "%s cannot take over, because %s has duplicates: %v", t.name, t.folder, rows)
		}
		t.rows[name] = row
	}
	return err == nil
}

// toggle creates a name, or deletes it if it exists.
func (t *table) toggle(name string, patience time.Duration) error {
	ctx, hangUp := context.WithTimeout(t.ctx, patience)
	defer hangUp()
	if row, exists := t.rows[name]; exists {
		err := t.h.sql.Host.Delete(ctx, t.folder+row)
		if err == nil {
			delete(t.rows, name)
		}
		return err
	}
	row := fmt.Sprint(name, ".", t.h.w.rows.Add(1))
	err := t.h.sql.Host.Put(ctx, t.folder+row, []byte(name))
	if err == nil {
		t.rows[name] = row
	}
	return err
}

// judgeView compares the table with the agent's view. Only the agent of the active server answers without delay.
func (t *table) judgeView() {
	began := time.Now()
	rows, err := t.h.sql.Host.List(t.ctx, t.folder)
	if err == nil && time.Since(began) == 0 {
		t.judge("its view", rows)
	}
}

func (t *table) judge(source string, rows []string) {
	if known := slices.Sorted(maps.Values(t.rows)); !slices.Equal(known, rows) {
		t.c.failf("safety", "%s believes that %s has %v, but %s has %v", t.name, t.folder, known, source, rows)
	}
}

// judgeMemory compares the active server's cache and groups with the storage, now that nothing is written.
func (w *socketWorld) judgeMemory() {
	for _, h := range w.hosts {
		groups := h.groups.Load()
		if w.ctx.Err() != nil || groups == nil || !groups.holds() {
			continue
		}
		stored, err := w.readStorage()
		if key := groups.data.stale(stored); err == nil && key != "" {
			w.failf("safety", "%s has a stale copy of %s in its cache", h.name, key)
		}
		folder := w.prefix + groupFolder
		listing, err := w.storage.List(w.ctx, backend.ListQuery{Prefix: folder})
		if err == nil {
			groups.judge("the storage", hosting.Names(listing, folder))
		}
	}
}
