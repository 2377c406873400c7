package costsim

import (
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

var update = flag.Bool("update", false, "rewrite testdata/costs.txt and the tables in docs/")

const costChanged = "a cost has changed; if that is intended, run: go test ./chord/internal/sim/costsim -update"

// checkFile compares a file with content, or rewrites it if -update is set.
func checkFile(t *testing.T, path, content string) {
	t.Helper()
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o644))
		return
	}
	recorded, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(recorded), content, costChanged)
}

// resultsPage publishes the costs.
const resultsPage = "../../../../integration/bench/results.md"

// checkPage is like checkFile for a table in resultsPage. It finds the table by its first two
// column headings.
func checkPage(t *testing.T, table measure.Table) {
	t.Helper()
	const path = resultsPage
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	headings := "| " + table[0][0] + " | " + table[0][1] + " |"
	at := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(headings) + `.*\n(\|.*\n)*`).FindIndex(page)
	require.NotNil(t, at, "%s has no table that starts with %q", path, headings)
	if *update {
		require.NoError(t, os.WriteFile(path, slices.Concat(page[:at[0]], []byte(table.Markdown()), page[at[1]:]), 0o644))
		return
	}
	require.Equal(t, string(page[at[0]:at[1]]), table.Markdown(), costChanged)
}

// partial reports whether a test counts only its smallest rings. It then has too little to rewrite a file.
func partial() bool { return testing.Short() && !*update }

// checkPart checks that a file contains part.
func checkPart(t *testing.T, path, part string) {
	t.Helper()
	recorded, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, strings.Contains(string(recorded), part), "%s; %s lacks:\n%s", costChanged, path, part)
}
