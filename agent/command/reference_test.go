package command

import (
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the manual's lists of commands, settings and metrics")

// TestReference checks that the manual lists the current commands, settings and metrics. To
// regenerate the lists:
//
//	go test ./agent/command -run TestReference -rewrite
func TestReference(t *testing.T) {
	checkGenerated(t, "../../docs/reference.md", func(page string) string {
		return replaceSections(t, page, commandSections(t))
	})
	checkGenerated(t, "../../docs/settings.md", func(page string) string {
		return replaceSections(t, page, settingSections())
	})
	checkGenerated(t, "../../docs/metrics.md", func(page string) string {
		return replaceLines(t, page, "| `chord_node_info` ", "|", seriesRows())
	})
}

// checkGenerated checks that regenerate leaves the page at path unchanged. With -rewrite, it saves the result instead.
func checkGenerated(t *testing.T, path string, regenerate func(page string) string) {
	t.Helper()
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	want := regenerate(string(page))
	if *rewrite {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
		return
	}
	require.Equal(t, want, string(page), "%s is outdated; run this test with -rewrite", path)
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

// replaceSections replaces the part of page from the first heading of sections up to the next heading of level 2.
func replaceSections(t *testing.T, page string, sections []string) string {
	t.Helper()
	heading, _, _ := strings.Cut(sections[0], "\n")
	before, rest, ok := strings.Cut(page, heading+"\n")
	require.True(t, ok, heading)
	_, after, ok := strings.Cut(rest, "\n## ")
	require.True(t, ok, heading)
	return before + strings.Join(sections, "\n\n") + "\n\n## " + after
}

func commandSections(t *testing.T) (sections []string) {
	s := &streams{ctx: t.Context(), stdout: io.Discard, stderr: io.Discard}
	for _, task := range tasks() {
		text := "### " + task.title + "\n\n```text\n"
		for _, newOne := range task.commands {
			c := newOne(s)
			text += fmt.Sprintf("%-42s %s\n", strings.TrimSpace(c.name+" "+c.args), c.synopsis)
		}
		sections = append(sections, text+"```")
	}
	return sections
}

func settingSections() (sections []string) {
	for _, group := range agent.SettingGroups {
		head := "### " + group.Title + "\n\n| setting | default | description | allowed |\n|---|---|---|---|\n"
		sections = append(sections, head+strings.Join(settingRows(group.Settings), "\n"))
	}
	return sections
}

func seriesRows() []string {
	var rows []string
	for _, s := range agent.AllSeries {
		rows = append(rows, fmt.Sprintf("| `chord_%s` | %s | %s | %s |", s.Name, s.Kind, s.Meaning, s.AlertWhen))
	}
	return rows
}

func settingRows(settings []*agent.Setting) []string {
	var rows []string
	for _, s := range settings {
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
