package openbao

import (
	"context"
	"net/http"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// indexed is physical.ReplicationIndexBackend, which SDK 2.6 lacks.
type indexed interface {
	AppliedReplicationIndex(ctx context.Context) (string, error)
	GreaterEqualReplicationIndex(ctx context.Context, left, right string) (bool, error)
}

func indexOf(t *testing.T, server any) string {
	t.Helper()
	index, err := server.(indexed).AppliedReplicationIndex(t.Context())
	require.NoError(t, err)
	require.NotEmpty(t, index, "OpenBao drops an invalidation without an index")
	return index
}

func isAtLeast(ctx context.Context, t *testing.T, server any, left, right string) bool {
	t.Helper()
	is, err := server.(indexed).GreaterEqualReplicationIndex(ctx, left, right)
	require.NoError(t, err)
	return is
}

// sdkIs26 reports whether the tests are built with SDK 2.6.
func sdkIs26(t *testing.T) bool {
	t.Helper()
	info, _ := debug.ReadBuildInfo()
	for _, m := range info.Deps {
		if m.Path == "github.com/openbao/openbao/sdk/v2" {
			return strings.HasPrefix(m.Version, "v2.6.")
		}
	}
	t.Fatal("the build does not record the SDK's version")
	return false
}

func TestFactoryFollowsTheSDK(t *testing.T) {
	stanza := map[string]string{"plugin_path": memoryPlugin, "memory": "true"}
	_, isIndexed := open(t, stanza).(indexed)
	require.Equal(t, !sdkIs26(t), isIndexed)

	stanza["standby_reads"] = "true"
	if !sdkIs26(t) {
		require.Implements(t, (*indexed)(nil), open(t, stanza))
		return
	}
	_, err := Factory(stanza, nil)
	require.ErrorContains(t, err, "standby_reads: standby servers cannot serve reads, because this OpenBao is older than 2.7; upgrade it")
}

// Tokens keep the index of the storage that issued them.
func TestEveryIndexIsReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		active, standby, ring := startPair(t)
		ring.noQuorum.Store(true)
		began := time.Now()
		for _, server := range []any{active, standby} {
			for _, issued := range []string{indexOf(t, active), indexOf(t, standby), "0", "1543", "0/1"} {
				require.True(t, isAtLeast(t.Context(), t, server, indexOf(t, server), issued), issued)
			}
		}
		require.Zero(t, time.Since(began), "the index has asked the ring")
	})
}

// Raft storage and storage "postgresql" each fail to parse the other's indexes.
func TestOtherStoragesHaveReachedOurIndexes(t *testing.T) {
	active := serverOver(t, newMemory(), nil, nil)
	takeLock(t, active)
	inToken, err := active.(indexed).AppliedReplicationIndex(requestContext(t))
	require.NoError(t, err)
	require.Equal(t, "0", inToken, "a token would not survive the way back to Raft storage")
	require.Equal(t, "0/0", indexOf(t, active), "a standby on the socket would wait for this notice in vain")
}

// OpenBao holds a client's index as unseen if it is at least that of an invalidation in progress. It then rejects a token.
func TestOnlyTheHeaderWaitsForInvalidations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		active, standby, _ := startPair(t)
		pending := indexOf(t, active)
		for _, inToken := range []string{"0", "1543", "0/1"} {
			require.False(t, isAtLeast(requestContext(t), t, standby, inToken, pending), inToken)
		}
		ofHeader := context.WithValue(t.Context(), http.ServerContextKey, &http.Server{})
		require.True(t, isAtLeast(ofHeader, t, standby, "0", pending))
	})
}

// With an ha_storage stanza, the store cannot tell a standby from the active server.
func TestNoIndexWithoutTheLock(t *testing.T) {
	_, err := serverOver(t, newMemory(), nil, nil).(indexed).AppliedReplicationIndex(t.Context())
	require.ErrorContains(t, err, "remove the ha_storage stanza")
}
