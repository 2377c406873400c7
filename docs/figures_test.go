package docs_test

import (
	"cmp"
	"math"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	// commitOrFigure matches what the README repeats from benchmarks.md outside its tables.
	commitOrFigure = regexp.MustCompile("`[0-9a-f]{7,}`|\\d+(?:[.,]\\d+)+")
	number         = regexp.MustCompile(`\d+(?:[.,]\d+)*`)
	// figureCell matches the last cell of a row: one number, and the exact figure if that number is rounded.
	figureCell = regexp.MustCompile(`\| [a-z ]*([\d.]+)[a-z ]* (?:<!-- ([\d.]+) --> )?\|$`)
)

// TestREADMERepeatsCurrentFigures checks that each row of figures in the README has one number of at most two
// digits, from the section that the row links to. Figures and commits in the text must be those of benchmarks.md.
func TestREADMERepeatsCurrentFigures(t *testing.T) {
	measured := commitOrFigure.FindAllString(readFile(t, "benchmarks.md"), -1)
	rows := 0
	inTable := false
	for _, line := range proseLines(sectionOf(t, "README.md#performance")) {
		switch {
		case strings.HasPrefix(line, "|---"):
			inTable = true
		case inTable && strings.HasPrefix(line, "|"):
			checkFigureRow(t, line)
			rows++
		default:
			inTable = false
			require.Subset(t, measured, commitOrFigure.FindAllString(line, -1), line)
		}
	}
	require.NotZero(t, rows)
}

func checkFigureRow(t *testing.T, row string) {
	t.Helper()
	cell := figureCell.FindStringSubmatch(row)
	require.NotNil(t, cell, "the last cell must have one number: %s", row)
	shown := cell[1]
	exact := cmp.Or(cell[2], shown)

	sources := links(row)
	require.Len(t, sources, 1, "the row must link to its source: %s", row)
	figures := number.FindAllString(sectionOf(t, sources[0]), -1)
	require.Contains(t, figures, exact, "the linked section lacks this figure: %s", row)

	whole, fraction, _ := strings.Cut(shown, ".")
	digits := strings.TrimLeft(whole+fraction, "0")
	require.LessOrEqual(t, len(digits), 2, "too many digits: %s", row)
	// A figure that lies halfway may be rounded either way.
	tolerance := 0.501 * math.Pow10(-len(fraction))
	require.InDelta(t, parseFigure(t, exact), parseFigure(t, shown), tolerance, "wrong rounding: %s", row)
}

func parseFigure(t *testing.T, text string) float64 {
	t.Helper()
	value, err := strconv.ParseFloat(text, 64)
	require.NoError(t, err)
	return value
}

// sectionOf returns the text from the heading that a link in the README points to, up to the next heading.
func sectionOf(t *testing.T, link string) string {
	t.Helper()
	path, anchor, _ := strings.Cut(link, "#")
	for section := range strings.SplitSeq(readFile(t, filepath.Join(root, path)), "\n#") {
		heading, text, _ := strings.Cut(section, "\n")
		if anchors("#" + heading)[anchor] {
			return text
		}
	}
	require.Fail(t, "no such section", link)
	return ""
}
