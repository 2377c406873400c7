package mirror

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
)

// load takes a first cursor if there is none, and then reads all keys into the draft. After an error, the next
// call continues with the same page.
func (c *copier) load(ctx context.Context, r *round) error {
	if c.cursor == "" {
		if err := c.takeCursor(ctx); err != nil {
			return err
		}
		c.mu.Lock()
		if c.draft == nil || Holds(Rescan) {
			c.scan = &backend.ListQuery{Values: true, Limit: backend.FirstPage}
		}
		if c.draft == nil {
			c.draft = newView(nil)
		}
		if c.copyState == dropped {
			c.copyState = loading
		}
		c.err = nil
		c.mu.Unlock()
	}
	if c.scan == nil {
		return nil
	}
	for c.scan != nil {
		if err := c.loadPage(ctx, r); err != nil {
			return err
		}
		if err := c.spill(ctx); err != nil {
			return err
		}
	}
	if r.live && r.listener != nil {
		r.listener.Reset()
	}
	c.mu.Lock()
	c.copyState = loaded
	c.mu.Unlock()
	if !Holds(CursorFirst) {
		return c.takeCursor(ctx)
	}
	return nil
}

func (c *copier) takeCursor(ctx context.Context) error {
	first, err := c.cfg.Storage.Changes(ctx, backend.ChangesQuery{})
	if err == nil {
		c.cursor = first.Cursor
	}
	return err
}

// loadPage replaces a range of the draft with the next page of the scan.
func (c *copier) loadPage(ctx context.Context, r *round) error {
	draft, stop := c.track()
	defer stop()
	page, err := c.cfg.Storage.List(ctx, *c.scan)
	if err != nil {
		return err
	}
	known, err := draft.List(backend.ListQuery{After: c.scan.After, Limit: 2 * backend.PageSize})
	if err != nil {
		return err
	}
	last := min(lastName(page), lastName(known))
	var read []Change
	exists := map[string]bool{}
	for _, it := range page.Items {
		if it.Name <= last && !hostkeys.InJournal(it.Name) {
			read, exists[it.Name] = append(read, Set(it.Name, it.Entry)), true
		}
	}
	for _, it := range known.Items {
		if it.Name <= last && !exists[it.Name] {
			read = append(read, Change{key: it.Name})
		}
	}
	if err := c.merge(ctx, r, read); err != nil {
		return err
	}
	c.scan.After, c.scan.Limit = last, backend.NextPage(page, *c.scan)
	if last == beyond {
		c.scan = nil
	}
	return nil
}

// lastName returns the end of the range that a page covers.
func lastName(page *backend.ListResult) string {
	if !page.More || len(page.Items) == 0 {
		return beyond
	}
	return page.Items[len(page.Items)-1].Name
}
