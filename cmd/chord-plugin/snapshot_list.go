package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

// listedFile is an element of the JSON output of snapshot list.
type listedFile struct {
	Path  string    `json:"path"`
	Bytes int64     `json:"bytes"`
	Saved time.Time `json:"saved"`
}

func newSnapshotList(s *streams) *command {
	c := newCommand(s, "snapshot list", "DIR", "List the snapshots in a directory or bucket")
	c.text = `DIR is a directory or s3://BUCKET/PATH. The command lists every complete file there,
oldest first. It needs no agent, and verifies nothing; see snapshot inspect.`
	c.minArgs, c.maxArgs = 1, 1
	json := c.flags.Bool("json", false, "Print the output as JSON")
	c.run = func(ctx context.Context, args []string) error {
		store, err := openStore(args[0])
		if err != nil {
			return err
		}
		files, err := store.List(ctx, "")
		if err != nil {
			return err
		}
		slices.SortFunc(files, func(a, b backup.File) int { return cmp.Or(a.Modified.Compare(b.Modified), cmp.Compare(a.Name, b.Name)) })
		listed, rows := []listedFile{}, [][]string{{"FILE", "SAVED", "SIZE"}}
		for _, f := range files {
			listed = append(listed, listedFile{store.Path(f.Name), f.Size, f.Modified.UTC()})
			rows = append(rows, []string{store.Path(f.Name), f.Modified.Local().Format(time.DateTime), size(float64(f.Size))})
		}
		switch {
		case *json:
			return printJSON(s.stdout, listed)
		case len(files) == 0:
			_, err = fmt.Fprintln(s.stderr, "no snapshots in", store.Path(""))
			return err
		}
		return printTable(s.stdout, rows)
	}
	return c
}
