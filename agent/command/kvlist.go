package command

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// listPage is the number of names per request. Each page is a point-in-time view.
const listPage = 1000

// itemJSON is the -json form of one item in a listing.
type itemJSON struct {
	Name   string     `json:"name"`
	Folded bool       `json:"folded,omitempty"`
	Entry  *entryJSON `json:"entry,omitempty"`
}

func newList(s *streams) *command {
	c := newCommand(s, "kv list", "[PREFIX]", "List keys in byte order")
	c.text = `With -values, the listing is a point-in-time view. Otherwise it is fetched in pages
of ` + strconv.Itoa(listPage) + ` names, and only each page is a point-in-time view.`
	c.maxArgs = 1
	a := addClientFlags(s, c.flags)
	separator := c.flags.String("separator", "", "Fold keys that continue past this `SEPARATOR`, such as /, into one name")
	values := c.flags.Bool("values", false, "Also print the values, quoting any that are not plain text")
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			q := backend.ListQuery{Separator: *separator, Values: *values}
			if len(args) == 1 {
				q.Prefix = args[0]
			}
			all, err := list(ctx, agent, q)
			if err == nil {
				err = a.explainHidden(ctx, agent, "keys", len(all))
			}
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, all)
			}
			return c.printList(all, *values)
		})
	}
	return c
}

// list returns all results of q. A listing with values is a point-in-time view, provided that the caller
// may read all of it.
func list(ctx context.Context, agent *httpapi.Client, q backend.ListQuery) ([]itemJSON, error) {
	all := []itemJSON{}
	for q.Limit = listPage; ; {
		page, err := agent.List(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			all = append(all, itemJSON{Name: item.Name, Folded: item.Folded, Entry: toJSON(item.Entry)})
		}
		if !page.More || len(page.Items) == 0 {
			return all, nil
		}
		if q.Values && q.After == "" {
			if whole, err := listSnapshot(ctx, agent, q); err != nil || whole != nil {
				return whole, err
			}
		}
		q.After = page.Items[len(page.Items)-1].Name
	}
}

// listSnapshot returns all results of q from a snapshot, or nil if no snapshot is available.
func listSnapshot(ctx context.Context, agent *httpapi.Client, q backend.ListQuery) ([]itemJSON, error) {
	from, err := trySnapshot(ctx, agent, httpapi.SnapshotQuery{Part: true, Prefix: q.Prefix, All: true})
	if backend.CodeOf(err) == backend.Unauthorized || err == nil && from == nil {
		return nil, nil // paging still returns the keys that the caller may read
	}
	if err != nil {
		return nil, err
	}
	defer from.Close() // read-only
	all, folded := []itemJSON{}, ""
	_, err = snapfile.Read(snapfile.Input(from), nil, func(e *jsonl.Entry) error {
		rest := strings.TrimPrefix(e.Key, q.Prefix)
		if head, _, deep := strings.Cut(rest, q.Separator); deep && q.Separator != "" {
			if name := q.Prefix + head + q.Separator; name != folded {
				folded = name
				all = append(all, itemJSON{Name: name, Folded: true})
			}
			return nil
		}
		entry := &backend.Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, ExpiresAfter: e.Expires}
		if s := e.State; s != nil {
			entry.CreateIndex, entry.ModifyIndex, entry.Session, entry.LockIndex, entry.LockToken = s.CreateIndex, s.ModifyIndex, s.Session, s.LockIndex, s.LockToken
		}
		all = append(all, itemJSON{Name: e.Key, Entry: toJSON(entry)})
		return nil
	})
	return all, err
}

func (c *command) printList(items []itemJSON, values bool) error {
	if !values {
		for _, item := range items {
			if _, err := fmt.Fprintln(c.stdout, item.Name); err != nil {
				return err
			}
		}
		return nil
	}
	rows := [][]string{{"KEY", "INDEX", "FLAGS", "VALUE"}}
	for _, item := range items {
		if item.Entry == nil { // a folded name
			rows = append(rows, []string{item.Name, "", "", ""})
			continue
		}
		rows = append(rows, []string{
			item.Name, strconv.FormatUint(item.Entry.ModifyIndex, 10), strconv.FormatUint(item.Entry.Flags, 10), quoteIfNeeded(item.Entry.Value),
		})
	}
	return printTable(c.stdout, rows)
}

// quoteIfNeeded returns value unchanged if it is a single line of printable text, and quoted otherwise.
func quoteIfNeeded(value []byte) string {
	s := string(value)
	if s == "" || s == "-" || !utf8.ValidString(s) || strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}
