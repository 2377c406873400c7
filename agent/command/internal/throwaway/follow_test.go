package throwaway

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A forgetfulRing accepts no cursor.
type forgetfulRing struct{ *memory.Store }

func (r forgetfulRing) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if q.Cursor != "" {
		return nil, backend.ErrTooOld
	}
	return r.Store.Changes(ctx, q)
}

func TestServerReloadsWhatHasChanged(t *testing.T) {
	for name, test := range map[string]struct {
		key, value, want string
		reloads          bool
	}{
		"a disabled entity":  {"logical/ID/packer/buckets/1", "new", "new", true},
		"a deleted entity":   {"logical/ID/packer/buckets/1", "", "", true},
		"the first group":    {"logical/ID/packer/group/buckets/2", "new", "new", true},
		"a new policy":       {"sys/policy/deny", "new", "new", true},
		"a rotation":         {"core/keyring", "new", "new", true},
		"a locked namespace": {"core/namespaces/KEPT", "new", "new", true},
		"a new namespace":    {"core/namespaces/DB", "new", "", true},
		"a token":            {"sys/token/id/a", "new", "new", false},
		"a secret":           {"logical/KV/secret", "new", "past", false},
	} {
		t.Run(name, func(t *testing.T) {
			for _, hasFeed := range []bool{true, false} {
				ring, ctx := newRing(t, "core/keyring", "core/namespaces/KEPT", "logical/ID/packer/buckets/1"), t.Context()
				contents := Contents{Ring: ring, Mount: "11111111"}
				if !hasFeed {
					contents.Ring = forgetfulRing{ring}
				}
				s := open(t, contents, "logical/KV/secret", "core/namespaces/KEPT")
				endsTerm := func() bool {
					if s.activeSession(ctx) == "" {
						own := backend.SessionOptions{TTL: backend.MinTTL, LockDelay: backend.NoLockDelay}
						_, err := s.Lock(ctx, backend.LockOptions{Key: hostkeys.ActiveLock, Own: own})
						require.NoError(t, err)
					}
					require.NoError(t, s.catchUp(ctx))
					return s.activeSession(ctx) == ""
				}
				require.False(t, endsTerm())

				key := prefix + uuids.Replace(test.key)
				_, err := ring.Put(ctx, key, []byte(test.value), backend.PutOptions{})
				require.NoError(t, err)
				if test.value == "" {
					require.NoError(t, ring.Delete(ctx, key, backend.DeleteOptions{}))
				}
				require.Equal(t, test.reloads, endsTerm())
				require.Equal(t, test.want, valueOf(t, s, test.key))
				require.False(t, endsTerm())

				require.NoError(t, ring.Close())
				require.Error(t, s.catchUp(ctx), "without the ring, no right may count as current")
			}
		})
	}
}

func TestRootKeyFollowsOnlyARekey(t *testing.T) {
	copies := []string{"core/master", "core/root-key", "core/shamir-kek", "core/seal-config", "core/upgrade/1"}
	for _, namespace := range []string{"", "namespaces/KEPT/"} {
		ring := newRing(t, hostkeys.Keyring, namespace+hostkeys.StoredRootKey)
		s := open(t, Contents{Ring: ring})
		change := func(keys ...string) {
			for _, key := range keys {
				_, err := ring.Put(t.Context(), prefix+uuids.Replace(namespace+key), []byte("new"), backend.PutOptions{})
				require.NoError(t, err)
			}
			require.NoError(t, s.catchUp(t.Context()))
		}
		change(append(copies, hostkeys.Keyring)...)
		require.Empty(t, valueOf(t, s, namespace+"core/root-key"))
		change(hostkeys.StoredRootKey)
		for _, key := range append(copies, hostkeys.StoredRootKey) {
			require.Equal(t, "new", valueOf(t, s, namespace+key), key)
		}
	}
}
