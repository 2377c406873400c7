package scale

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// TestSuite measures two small rings.
func TestSuite(t *testing.T) {
	var out bytes.Buffer
	err := Suite.Run(t.Context(), []string{"-bin", testbinary.Agent(t), "-members=2", "-size=10", "-rest=100ms", "-keys=500,1200"}, &out)
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	_, table, _ := strings.Cut(out.String(), "| keys |")
	require.True(t, strings.HasPrefix(table, " 500 | 1200 |\n|---|---|---|\n"), table)
	require.Equal(t, 11, strings.Count(table, "\n"))
}

func TestInvalidFlags(t *testing.T) {
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-keys=1e6"}, io.Discard), `"1e6" is not a positive integer`)
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-keys=5,0"}, io.Discard), `"0" is not a positive integer`)
}
