package vault

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet/vaultbench"
)

// TestVaultBenchmark is the smoke test of `bench vault`.
func TestVaultBenchmark(t *testing.T) {
	var progress strings.Builder
	table, err := vaultbench.Run(t.Context(), vaultbench.Config{
		Vault: vaultBinary, Plugin: pluginBinary, Dir: t.TempDir(),
		Clients: 2, Rounds: 1, Secrets: 10, Time: 200 * time.Millisecond, Progress: &progress,
	})
	require.NoError(t, err, "%s", &progress)
	require.True(t, strings.HasPrefix(table, "| | Raft | adapter | stock | adapter / Raft | stock / Raft |\n"), table)
	require.Equal(t, 8, strings.Count(table, "\n"))
	require.NotRegexp(t, `\| (0|-?\d*NaN|[+-]Inf) [|(]`, table, "every cell must have a measurement")
}
