package problem

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the table in docs/problems.md")

// TestKindsAreStable compares the catalog with a list that no flag rewrites. Add a line for a new kind. Changing or
// removing one breaks the alerts, silences and scripts of users.
func TestKindsAreStable(t *testing.T) {
	listed, err := os.ReadFile("testdata/kinds.txt")
	require.NoError(t, err)
	var lines []string
	names := map[string]bool{}
	for _, k := range Catalog {
		require.Regexp(t, `^[a-z]+(_[a-z]+)+$`, k.Name)
		require.False(t, names[k.Name], "%s is defined twice", k.Name)
		names[k.Name] = true
		lines = append(lines, k.Name+" "+k.Severity+"\n")
	}
	slices.Sort(lines)
	require.Equal(t, string(listed), strings.Join(lines, ""))
}

// TestManual checks the table at the end of docs/problems.md. To regenerate it:
//
//	go test ./internal/problem -run TestManual -rewrite
func TestManual(t *testing.T) {
	const (
		path   = "../../docs/problems.md"
		header = "| kind | severity | meaning | remedy |\n|---|---|---|---|\n"
	)
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	want, _, found := strings.Cut(string(page), header)
	require.True(t, found, "the page has no table")
	want += header
	for _, k := range Catalog {
		remedy := markCode(k.Remedy)
		if k.Runbook != "" {
			remedy += " [Details](" + k.Runbook + ")"
		}
		want += fmt.Sprintf("| `%s` | %s | %s | %s |\n", k.Name, k.Severity, markCode(k.Meaning), remedy)
	}
	if *rewrite {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
		return
	}
	require.Equal(t, want, string(page), "run this test with -rewrite")
}

// code matches the commands, settings and flags in a text.
var code = regexp.MustCompile(`chord-plugin (snapshot )?[a-z]+|operator migrate|[a-z]+(_[a-z]+)+( = "?true"?)?|\B-[a-z]+`)

func markCode(text string) string { return code.ReplaceAllString(text, "`$0`") }
