package helpers

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/page"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// Every workload passes its own checks at both distances, and the page gets a row for each.
func TestSuite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "page.md")
	require.NoError(t, os.WriteFile(path, []byte(resultsStart+page.SectionEnd), 0o600))
	var out bytes.Buffer
	err := Suite.Run(t.Context(), []string{"-bin", testbinary.Agent(t), "-time", "200ms", "-page", path}, &out)
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Len(t, regexp.MustCompile(`(?m)( \| [\d.,]+){4} \|$`).FindAll(text, -1), len(workloads), "%s", text)
}

func TestInvalidFlags(t *testing.T) {
	for arg, want := range map[string]string{
		"-workloads=nosuch": `unknown workload "nosuch"`,
		"-distances=5ms":    `unknown distance "5ms"`,
		"-time=0s":          "-time must be positive",
	} {
		require.ErrorContains(t, Suite.Run(t.Context(), []string{arg}, io.Discard), want)
	}
}
