package snapshot

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// TestSuite restores and saves a few keys.
func TestSuite(t *testing.T) {
	var out bytes.Buffer
	err := Suite.Run(t.Context(), []string{"-bin", testbinary.Agent(t), "-keys=500", "-each=200ms"}, &out)
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	require.Contains(t, out.String(), "500 keys restored in")
	require.Equal(t, 5, strings.Count(out.String(), " puts, p50 "))
}
