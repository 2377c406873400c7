package hosts_test

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// Vet analyzes every dependency, which `make lint` has done already.
var vetPrograms = flag.Bool("vet-programs", false, "vet the programs instead of running them")

// goBlocks returns the Go blocks of a page.
func goBlocks(t *testing.T, page string) (blocks []string) {
	text, err := os.ReadFile(filepath.Join("../..", page))
	require.NoError(t, err)
	for _, rest := range strings.Split(string(text), "```go\n")[1:] {
		block, _, found := strings.Cut(rest, "```\n")
		require.True(t, found, "a Go block of %s is not closed", page)
		blocks = append(blocks, block)
	}
	require.NotEmpty(t, blocks, "%s has no Go block", page)
	return blocks
}

// TestGoPrograms builds and runs the README's host program, which is its own plugin.
func TestGoPrograms(t *testing.T) {
	program := goBlocks(t, "README.md")[0]
	_, body, _ := strings.Cut(program, "func main() {\n")
	require.LessOrEqual(t, strings.Count(body, "\n"), 15, "main must be readable at a glance")

	file := filepath.Join(t.TempDir(), "main.go")
	require.NoError(t, os.WriteFile(file, []byte(program), 0o600))
	if *vetPrograms {
		out, err := exec.CommandContext(t.Context(), "go", "vet", file).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	out, err := exec.CommandContext(t.Context(), testbinary.Program(t, file)).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Empty(t, string(out))
}

// The page for Go hosts quotes code that is tested elsewhere. The service's main file stays short.
func TestGoPageQuotesTheExamples(t *testing.T) {
	unindent := func(code string) string { return strings.ReplaceAll(code, "\t", "") }
	var sources []string
	for _, file := range []string{"examples/service/main.go", "examples/service/http.go", "examples/service/tick.go", "examples/service/main_test.go", "backend/example_test.go", "backend/recipes_test.go"} {
		text, err := os.ReadFile(filepath.Join("../..", file))
		require.NoError(t, err)
		sources = append(sources, unindent(string(text)))
	}
	require.Less(t, strings.Count(sources[0], "\n"), 100)
	for _, block := range goBlocks(t, "docs/hosts/go.md") {
		require.True(t, strings.Contains(strings.Join(sources, ""), unindent(block)), "no example has this code:\n%s", block)
	}
}
