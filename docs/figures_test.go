package docs_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestREADMERepeatsCurrentFigures checks that the README's figures and their commit are those of benchmarks.md.
func TestREADMERepeatsCurrentFigures(t *testing.T) {
	figure := regexp.MustCompile("`[0-9a-f]{7,}`|\\d+(?:[.,]\\d+)+")
	_, section, _ := strings.Cut(readFile(t, "../README.md"), "\n## Performance\n")
	section, _, _ = strings.Cut(section, "\n## ")
	repeated := figure.FindAllString(section, -1)
	require.NotEmpty(t, repeated)
	require.Subset(t, figure.FindAllString(readFile(t, "benchmarks.md"), -1), repeated)
}
