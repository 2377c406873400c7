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

// TestGoPrograms builds and runs the host program in the first Go block of each page, with the path of the
// plugin as its argument.
func TestGoPrograms(t *testing.T) {
	var agentBinary string
	if !*vetPrograms {
		agentBinary = testbinary.Agent(t)
	}
	for _, tc := range []struct {
		page     string
		maxLines int // in main, to keep the program readable at a glance
		output   string
	}{
		{"README.md", 15, ""},
		{"docs/hosts/go.md", 32, "app/visits = 1 (<nil>)\n"},
	} {
		t.Run(tc.page, func(t *testing.T) {
			t.Parallel()
			page, err := os.ReadFile(filepath.Join("../..", tc.page))
			require.NoError(t, err)
			_, rest, found := strings.Cut(string(page), "```go\n")
			require.True(t, found, "the page has no Go block")
			program, _, found := strings.Cut(rest, "```\n")
			require.True(t, found, "the Go block is not closed")
			_, body, _ := strings.Cut(program, "func main() {\n")
			require.LessOrEqual(t, strings.Count(body, "\n"), tc.maxLines, "lines in main")

			file := filepath.Join(t.TempDir(), "main.go")
			require.NoError(t, os.WriteFile(file, []byte(program), 0o600))
			if *vetPrograms {
				out, err := exec.CommandContext(t.Context(), "go", "vet", file).CombinedOutput()
				require.NoError(t, err, "%s", out)
				return
			}
			out, err := exec.CommandContext(t.Context(), testbinary.Program(t, file), agentBinary).CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.Equal(t, tc.output, string(out))
		})
	}
}
