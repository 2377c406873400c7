package distance

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/page"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

var binary string

func TestMain(m *testing.M) {
	if isChild, _ := Suite.RunChild(os.Args[1:]); isChild {
		os.Exit(1)
	}
	testbinary.Main(m, "../../../..", func(dir string) { binary = filepath.Join(dir, "chord-plugin") }, "./cmd/chord-plugin")
}

// Every system runs every operation in both states, and the page gets a result for each. The only assertion
// on time is a lower bound, which shows that the proxies delay each system and holds on a busy machine too.
func TestSuite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "page.md")
	require.NoError(t, os.WriteFile(path, []byte("before\n"+resultsStart+"stale\n"+page.SectionEnd+"after\n"), 0o600))
	var out bytes.Buffer
	err := Suite.Run(t.Context(), []string{"-bin", binary, "-distances", "triangle", "-layouts", "3", "-samples", "1", "-commit", "abc", "-page", path}, &out)
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Regexp(t, `(?s)^before\n<!--[^\n]*\nCommit abc.*all up.*one down.*\nafter\n$`, string(text))
	const columns = 4
	for _, op := range operations {
		rows := regexp.MustCompile(`(?m)^\| `+op.title+` \|.*$`).FindAllString(string(text), -1)
		require.Len(t, rows, len(states), op.title)
		for _, row := range rows {
			cells := regexp.MustCompile(`([\d.]+) \([\d.,]+ ms\)`).FindAllStringSubmatch(row, -1)
			require.Len(t, cells, columns, row)
			if op.name != "put-new" {
				continue
			}
			for _, cell := range cells {
				trips, err := strconv.ParseFloat(cell[1], 64)
				require.NoError(t, err)
				require.GreaterOrEqual(t, trips, 1.0, row)
			}
		}
	}
}

func TestInvalidFlags(t *testing.T) {
	for arg, want := range map[string]string{
		"-distances=5ms,nosuch": `unknown distance "nosuch"; choose from 40ms, `,
		"-operations=nosuch":    `unknown operation "nosuch"; choose from get, `,
		"-samples=0":            "must be positive",
		"-page=/dev/null":       "lacks the marker lines",
	} {
		require.ErrorContains(t, Suite.Run(t.Context(), []string{arg}, &bytes.Buffer{}), want)
	}
}
