package ringkeys

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyAServersLockHasIdleFences(t *testing.T) {
	for lock, want := range map[string]bool{"core/lock": true, "vault/core/lock": true, "score/lock": false, "core/lock/a": false} {
		require.Equal(t, want, IsIdleFence(lock, 9, 5), lock)
		require.Equal(t, want, IsIdleFence(lock, FirstIdleToken, 0), lock)
	}
}
