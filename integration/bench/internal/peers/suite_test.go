package peers

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/page"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

var binary string

func TestMain(m *testing.M) {
	if isChild, err := runChild(os.Args[1:]); isChild {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	testbinary.Main(m, "../../../..", func(dir string) { binary = filepath.Join(dir, "chord-plugin") }, "./cmd/chord-plugin")
}

// Every system runs every workload briefly, and the page gets a result for each.
func TestSuite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "page.md")
	require.NoError(t, os.WriteFile(path, []byte("before\n"+headlineStart+"old\n"+page.SectionEnd+resultsStart+"old\n"+page.SectionEnd+"after\n"), 0o600))
	require.NoError(t, os.WriteFile(path+".summary", []byte(headlineStart+page.SectionEnd), 0o600))
	var out bytes.Buffer
	err := Suite.Run(t.Context(), []string{"-bin", binary, "-rounds", "1", "-slice", "10ms", "-scale", "0.002", "-commit", "abc", "-page", path, "-summary", path + ".summary"}, &out)
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Regexp(t, `(?s)^before\n.*Commit abc.*\nafter\n$`, string(text))
	require.NotRegexp(t, `\bold\b|NaN|Inf`, string(text))
	summary, details, _ := strings.Cut(string(text), resultsStart)
	alone, err := os.ReadFile(path + ".summary")
	require.NoError(t, err)
	require.Equal(t, summary, "before\n"+string(alone))
	for _, r := range headline.rows {
		require.Regexp(t, `\n\| `+r.title+`( \| [\d.,]+){9} \|\n`, summary)
	}
	for _, table := range tables() {
		for _, r := range table.rows {
			_, rest, found := strings.Cut(details, "\n| "+r.title+" |")
			require.True(t, found, r.title)
			line, _, _ := strings.Cut(rest, "\n")
			cells := strings.Split(line, "|")
			require.Len(t, cells, len(kinds())+len(comparisons)+1, r.title)
			w, _ := findWorkload(r.workload)
			for i, k := range kinds() {
				skipped := w.locks && k.name == "raft-http" || w.skips(k)
				require.Equal(t, skipped, strings.TrimSpace(cells[i]) == "", "%s, %s", r.title, k.title)
			}
		}
	}
}

// A profile may be shared, so it must not reveal paths from the machine that recorded it.
func TestProfile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cpu.pprof")
	args := []string{"-bin", binary, "-rounds", "1", "-slice", "1s", "-scale", "0.01", "-workloads", "get-64", "-profile", path}
	require.NoError(t, Suite.Run(t.Context(), append(args, "-systems", "ring-http,ring-plugin"), &bytes.Buffer{}))
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	p, err := profile.ParseData(b)
	require.NoError(t, err)
	text := p.String()
	require.Regexp(t, `/httpapi[./]`, text)
	require.Contains(t, text, "/plugin.")
	require.NotRegexp(t, `\s/\w|\.go:`, text)
}

func TestInvalidFlags(t *testing.T) {
	for arg, want := range map[string]string{
		"-systems=ring-http,nosuch": `unknown system "nosuch"; choose from ring-http, `,
		"-workloads=nosuch":         `unknown workload "nosuch"; choose from put-1, `,
		"-rounds=0":                 "must be positive",
		"-page=/dev/null":           "lacks the marker lines",
	} {
		require.ErrorContains(t, Suite.Run(t.Context(), []string{arg}, &bytes.Buffer{}), want)
	}
}
