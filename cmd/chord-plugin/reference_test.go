package main

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/agent"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the tables in docs/reference.md")

const referencePage = "../../docs/reference.md"

// TestReference checks that docs/reference.md lists the current commands, settings and metrics. To
// regenerate the lists:
//
//	go test ./cmd/chord-plugin -run TestReference -rewrite
func TestReference(t *testing.T) {
	page, err := os.ReadFile(referencePage)
	require.NoError(t, err)
	want := replaceLines(t, string(page), "    agent ", "    ", commandLines(t))
	want = replaceLines(t, want, "| `config` ", "|", settingRows())
	want = replaceLines(t, want, "| `chord_node_info` ", "|", seriesRows())
	if *rewrite {
		require.NoError(t, os.WriteFile(referencePage, []byte(want), 0o644))
		return
	}
	require.Equal(t, want, string(page), "run this test with -rewrite")
}

// replaceLines replaces a block of page with lines. The block starts at the line with the prefix first, and
// continues while lines have the prefix each.
func replaceLines(t *testing.T, page, first, each string, lines []string) string {
	t.Helper()
	before, rest, ok := strings.Cut(page, "\n"+first)
	require.True(t, ok, first)
	rest = first + rest
	for strings.HasPrefix(rest, each) {
		_, rest, _ = strings.Cut(rest, "\n")
	}
	return before + "\n" + strings.Join(lines, "\n") + "\n" + rest
}

func commandLines(t *testing.T) []string {
	commands := (&streams{ctx: t.Context(), stdout: io.Discard, stderr: io.Discard}).commands()
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		made, err := commands[name]()
		require.NoError(t, err)
		if c := made.(*command); !slices.Contains(commandGroups, name) { // a group only holds subcommands
			lines = append(lines, fmt.Sprintf("    %-42s %s", strings.TrimSpace(name+" "+c.args), c.synopsis))
		}
	}
	return lines
}

func seriesRows() []string {
	var rows []string
	for _, s := range agent.AllSeries {
		rows = append(rows, fmt.Sprintf("| `chord_%s` | %s | %s | %s |", s.Name, s.Kind, s.Meaning, s.AlertWhen))
	}
	return rows
}

func settingRows() []string {
	var rows []string
	for _, s := range agent.Settings {
		what, rest, _ := strings.Cut(strings.TrimPrefix(s.Usage(), "`VALUE`: "), "\nAllowed: ")
		allowed, def, ok := strings.Cut(rest, ". Default: ")
		if !ok {
			def = "none"
		}
		def, what, allowed = strings.TrimSuffix(def, "."), strings.TrimSuffix(what, "."), strings.TrimSuffix(allowed, ".")
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s. | %s |", s.Key, def, what, allowed))
	}
	return rows
}
