package reshape

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestSuite copies a few keys, and checks that every figure is measured.
func TestSuite(t *testing.T) {
	var out bytes.Buffer
	args := []string{"-bin", testbinary.Agent(t), "-keys=500", "-rate=100", "-losses=1", "-rest=500ms", "-sync-rates=256KiB,512KiB"}
	err := Suite.Run(t.Context(), args, &out)
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	for _, want := range []string{"500 keys of 1024 bytes at 3 members", "recovery from a lost disk takes", "256KiB", "512KiB", "read", "write"} {
		require.Contains(t, out.String(), want)
	}
	require.NotContains(t, out.String(), "NaN")
	require.Equal(t, 4, strings.Count(out.String(), " and "), "want a row for reads and one for writes, for each of two joins")
}
