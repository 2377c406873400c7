package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/points"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

const (
	// maxFolders is the number of folders that snapshot list names.
	maxFolders = 20
	// maxListedIncrements bounds its time and memory.
	maxListedIncrements = 1_000_000
)

// listedFile is an element of the JSON output of snapshot list.
type listedFile struct {
	Path  string    `json:"path"`
	Bytes int64     `json:"bytes"`
	Saved time.Time `json:"saved"`
	// Ring is the start of the ring's ID, and its name, if the file's name has them.
	Ring string `json:"ring,omitempty"`
}

func newSnapshotList(s *streams) *command {
	c := newCommand(s, "snapshot list", "DIR", "List the snapshots in a directory or bucket")
	c.text = `DIR is a directory or s3://BUCKET/PATH. The command lists every complete file there,
oldest first. It needs no agent, and verifies nothing; see snapshot inspect. If
several rings have saved there, it names the newest file of each on standard error.

Increments are not listed one by one. A second table shows the periods in which -at can
restore any moment. With -json, it takes -periods to print those. The marks that
promotions of a standby leave are not listed.`
	c.minArgs, c.maxArgs = 1, 1
	json := c.flags.Bool("json", false, "Print the output as JSON")
	onlyPeriods := c.flags.Bool("periods", false, "List only the periods that increments cover")
	c.run = func(ctx context.Context, args []string) error {
		store, err := openStore(args[0])
		if err != nil {
			return err
		}
		files, err := points.ListSnapshots(ctx, store)
		if err != nil {
			return err
		}
		var periods []points.Period
		if *onlyPeriods || !*json {
			periods, err = listPeriods(ctx, s.stderr, store, files)
		}
		switch {
		case err != nil:
			return err
		case *onlyPeriods && *json:
			return printJSON(s.stdout, periods)
		case *onlyPeriods:
			return printPeriods(s.stdout, periods)
		}
		slices.SortFunc(files, func(a, b backup.File) int { return cmp.Or(a.Modified.Compare(b.Modified), cmp.Compare(a.Name, b.Name)) })
		listed, rows := []listedFile{}, [][]string{{"FILE", "SAVED", "SIZE"}}
		for _, f := range files {
			listed = append(listed, listedFile{store.Path(f.Name), f.Size, f.Modified.UTC(), backup.RingOf(f.Name)})
			rows = append(rows, []string{store.Path(f.Name), f.Modified.Local().Format(time.DateTime), size(float64(f.Size))})
		}
		switch {
		case *json:
			err = printJSON(s.stdout, listed)
		case len(files) == 0:
			_, err = fmt.Fprintln(s.stderr, "no snapshots in", store.Path(""))
		default:
			err = printTable(s.stdout, rows)
		}
		if err == nil && !*json && len(periods) > 0 {
			fmt.Fprintln(s.stdout)
			err = printPeriods(s.stdout, periods)
		}
		if len(files) == 0 {
			return errors.Join(err, printFolders(ctx, s.stderr, store))
		}
		return errors.Join(err, printRings(s.stderr, listed))
	}
	return c
}

// listPeriods returns the periods of all rings, given the files that are no increments.
func listPeriods(ctx context.Context, stderr io.Writer, store backup.Store, snapshots []backup.File) ([]points.Period, error) {
	files := slices.Clone(snapshots)
	after, before := backup.AllIncrements()
	for f, err := range store.Range(ctx, after, before) {
		if err != nil {
			return nil, err
		}
		if len(files) == len(snapshots)+maxListedIncrements {
			fmt.Fprintf(stderr, "warning: the periods cover only the oldest %d increments. -at also finds the later ones. "+
				"Unless the ring is set to keep that many, check that deletions reach this folder\n", maxListedIncrements)
			break
		}
		files = append(files, f)
	}
	periods := []points.Period{} // never null in JSON
	for _, catalog := range points.Catalogs(store, files) {
		periods = append(periods, catalog.Periods()...)
	}
	return periods, nil
}

// printPeriods prints the periods of each ring, with the gaps between them.
func printPeriods(w io.Writer, periods []points.Period) error {
	rows := [][]string{{"RING", "FROM", "TO", "RESTORABLE"}}
	for i, p := range periods {
		if i > 0 && periods[i-1].Ring == p.Ring {
			gap := p.From.Sub(periods[i-1].To).Round(time.Second)
			rows = append(rows, []string{p.Ring, "", "", fmt.Sprintf("gap of %v: only snapshots", gap)})
		}
		state := fmt.Sprintf("any moment: %s, %s", count(p.Increments, "increment"), size(float64(p.Bytes)))
		if p.Missing != "" {
			state = "no: " + p.Missing + " is missing"
		}
		rows = append(rows, []string{p.Ring, points.FormatTime(p.From), points.FormatTime(p.To), state})
	}
	return printTable(w, rows)
}

// printFolders names the folders in which the snapshots may be.
func printFolders(ctx context.Context, w io.Writer, store backup.Store) error {
	lister, ok := store.(backup.FolderLister)
	if !ok {
		return nil
	}
	folders, err := lister.Folders(ctx)
	if err != nil || len(folders) == 0 {
		return err
	}
	text := "they may be in one of its folders, which are not searched:\n"
	for _, name := range folders[:min(len(folders), maxFolders)] {
		text += "  " + printable.Line(store.Path(name)) + "\n"
	}
	if len(folders) > maxFolders {
		text += "  and others\n"
	}
	_, err = io.WriteString(w, text)
	return err
}

// printRings warns if the files are of several rings. After a disaster, the newest file may hold nothing but a
// freshly initialized host.
func printRings(w io.Writer, files []listedFile) error {
	seen, text := map[string]bool{}, ""
	for _, f := range slices.Backward(files) {
		if f.Ring != "" && !seen[f.Ring] {
			seen[f.Ring] = true
			text += "  " + printable.Line(f.Path) + "\n"
		}
	}
	if len(seen) < 2 {
		return nil
	}
	_, err := fmt.Fprintf(w, "warning: %d rings have saved here, so the last file may not be the one that you need. "+
		"The newest of each:\n%s", len(seen), text)
	return err
}
