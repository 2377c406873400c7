package command

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// escapeOutput makes the streams escape control characters, so that untrusted data cannot inject terminal
// sequences. Standard output is escaped only if it is a terminal, because scripts need values and names
// unmodified.
func (s *streams) escapeOutput() {
	s.stderr = printable.NewWriter(s.stderr)
	if isTerminal(s.stdout) {
		s.stdout = printable.NewWriter(s.stdout)
	}
}

// unescaped returns the writer underneath an escaping one, for our own control sequences and for child
// processes.
func unescaped(w io.Writer) io.Writer {
	if guarded, ok := w.(*printable.Writer); ok {
		return guarded.Raw()
	}
	return w
}

// printJSON prints v as indented JSON.
func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// printTable prints rows in aligned columns. It prints a dash for an empty field, and quotes a field that
// is not a single line of visible text.
func printTable(w io.Writer, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		for i, field := range row {
			row[i] = cmp.Or(printable.Line(field), "-")
		}
		if _, err := fmt.Fprintln(t, strings.Join(row, "\t")); err != nil {
			return err
		}
	}
	return t.Flush()
}

// dropEmptyColumn removes the column with the given heading if it has no values. The first row holds the
// headings.
func dropEmptyColumn(rows [][]string, heading string) [][]string {
	column := slices.Index(rows[0], heading)
	if slices.ContainsFunc(rows[1:], func(row []string) bool { return row[column] != "" }) {
		return rows
	}
	for i, row := range rows {
		rows[i] = slices.Delete(row, column, column+1)
	}
	return rows
}

// printPairs prints names and values in two columns, omitting pairs with an empty value.
func printPairs(w io.Writer, pairs [][2]string) error {
	var rows [][]string
	for _, p := range pairs {
		if p[1] != "" {
			rows = append(rows, []string{p[0], p[1]})
		}
	}
	return printTable(w, rows)
}

// shortID abbreviates an ID for display.
func shortID(id string) string { return id[:min(len(id), 9)] }

// percent formats a fraction between 0 and 1 as a percentage.
func percent(part float64) string { return fmt.Sprintf("%.1f%%", 100*part) }

// seconds formats a number of seconds as a rounded duration.
func seconds(s float64) string {
	d := time.Duration(s * float64(time.Second))
	if d < time.Minute {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// size formats a number of bytes with a binary unit.
func size(bytes float64) string {
	units := []string{"bytes", "KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && bytes >= 1024 {
		bytes, units = bytes/1024, units[1:]
	}
	if units[0] == "bytes" {
		return count(int(math.Round(bytes)), "byte")
	}
	return fmt.Sprintf("%.1f %s", bytes, units[0])
}
