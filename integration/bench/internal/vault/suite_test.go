package vault

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// The benchmark itself needs a Vault binary, so its smoke test is
// TestVaultBenchmark in integration/hosts/vault.
func TestInvalidFlags(t *testing.T) {
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-secrets=0"}, io.Discard), "must be positive")
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-module", t.TempDir()}, io.Discard), "no Go module in")
	for want, args := range map[string][]string{
		`unknown storage "etcd"`: {"-storages=raft,etcd"},
		`unknown workload ""`:    {"-workloads=reads,"},
		"only to the adapter":    {"-server=vault", "-stanza=mirror_memory = 0"},
		"must not be negative":   {"-delay=-1ms"},
		"key = value":            {"-stanza=embedded"},
		"executable files":       {"-server", t.TempDir()},
	} {
		require.ErrorContains(t, Suite.Run(t.Context(), args, io.Discard), want)
	}
}
