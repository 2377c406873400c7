package migrate

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
)

// writeVaultSnapshot writes a Vault snapshot with core/keyring and the given keys.
func writeVaultSnapshot(t *testing.T, keys ...string) string {
	t.Helper()
	entries := []migratetest.Entry{{Key: "core/keyring", Value: "k"}}
	for _, key := range keys {
		entries = append(entries, migratetest.Entry{Key: key, Value: key})
	}
	var b bytes.Buffer
	require.NoError(t, migratetest.Pack(&b, migratetest.Files(migratetest.State(entries...))...))
	return writeTemp(t, "vault.snap", b.Bytes())
}

func importingVault(b backend.Backend, path string, others Others) *Import {
	m := importing(b, path)
	m.Format, m.Prefix, m.Others = VaultSnapshot, "v/", others
	return m
}

// requireKeys requires that exactly these keys exist under the prefix.
func requireKeys(t *testing.T, b backend.Backend, prefix string, keys ...string) {
	t.Helper()
	r, err := b.List(t.Context(), backend.ListQuery{Prefix: prefix})
	require.NoError(t, err)
	require.Equal(t, keys, r.Names())
}

// TestDeletedAtTheSource checks that keys that a Vault deleted between a rehearsal and the real migration
// are not silently revived.
func TestDeletedAtTheSource(t *testing.T) {
	b := newFaultyBackend(t, backend.DefaultLimits())
	for _, key := range []string{"other", "v/core/lock", "w"} {
		_, err := b.Store.Put(t.Context(), key, nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	_, err := run(t, importingVault(b, writeVaultSnapshot(t, "sys/token/a", "sys/token/b", "sys/token/z"), ""))
	require.NoError(t, err)
	friday := writeVaultSnapshot(t, "sys/token/b", "sys/token/c")
	before := b.puts
	all := []string{"v/core/keyring", "v/core/lock", "v/sys/token/a", "v/sys/token/b", "v/sys/token/z"}

	for _, dry := range []bool{true, false} {
		m := importingVault(b, friday, "")
		m.DryRun = dry
		moved, err := run(t, m)
		require.EqualError(t, err, "the destination has 2 keys not in the source (see -others); nothing was written")
		require.Equal(t, Problems{Count: 2, First: []Problem{{Key: "v/sys/token/a", What: "not in the source"}, {Key: "v/sys/token/z", What: "not in the source"}}}, moved.Refused)
		require.Zero(t, moved.Written)
		require.False(t, moved.Verified)
		require.Equal(t, before, b.puts)
	}
	requireKeys(t, b, "v/", all...)

	m := importingVault(b, friday, DeleteOthers)
	m.DryRun = true
	moved, err := run(t, m)
	require.NoError(t, err)
	require.Equal(t, []int{1, 2, 2}, []int{moved.Written, moved.Deleted, moved.Others.Count})
	requireKeys(t, b, "v/", all...)

	moved, err = run(t, importingVault(b, friday, KeepOthers))
	require.NoError(t, err)
	require.True(t, moved.Verified)
	require.Equal(t, []int{1, 0, 2}, []int{moved.Written, moved.Deleted, moved.Others.Count})

	// All source keys are present and equal, but there are still keys to delete.
	moved, err = run(t, importingVault(b, friday, DeleteOthers))
	require.NoError(t, err)
	require.True(t, moved.Verified)
	require.Equal(t, []int{0, 2, 2}, []int{moved.Written, moved.Deleted, moved.Others.Count})
	requireKeys(t, b, "v/", "v/core/keyring", "v/core/lock", "v/sys/token/b", "v/sys/token/c")
	requireKeys(t, b, "o", "other")
	moved, err = run(t, importingVault(b, friday, ""))
	require.NoError(t, err)
	require.True(t, moved.Verified)

	// Other formats keep extra keys by default, and count them.
	m = importing(b, writeJSONL(t, Entry{Key: "x"}))
	m.Prefix = "v/"
	moved, err = run(t, m)
	require.NoError(t, err)
	require.True(t, moved.Verified)
	require.Equal(t, 4, moved.Others.Count)
	m.Others = RefuseOthers
	moved, err = run(t, m)
	require.ErrorContains(t, err, "the destination has 4 keys not in the source")
	require.Equal(t, 4, moved.Refused.Count)
}

// TestVaultOnConsul checks that an export made incomplete by a token's permissions is detected, and that
// the old storage's lock is skipped.
func TestVaultOnConsul(t *testing.T) {
	consul := func(b backend.Backend, text string) *Import {
		m := importing(b, writeTemp(t, "consul.json", []byte(text)))
		m.Format, m.Strip, m.Vault = ConsulExport, "vault/", true
		return m
	}
	b := newFaultyBackend(t, backend.DefaultLimits())
	_, err := run(t, consul(b, `[{"key":"vault/a","value":""}]`))
	require.ErrorContains(t, err, `has no key "core/keyring", so it is not the complete storage of a Vault`)
	_, err = run(t, consul(b, `[{"key":"core/keyring","value":""}]`))
	require.ErrorContains(t, err, `key "core/keyring" does not start with "vault/"`)
	whole := `[{"key":"vault/a","value":""},{"key":"vault/core/keyring","value":""},{"key":"vault/core/lock","value":""}]`
	moved, err := run(t, consul(b, whole))
	require.NoError(t, err)
	require.True(t, moved.Verified)
	require.Equal(t, Problems{1, []Problem{{Key: "vault/core/lock", What: "specific to the source storage"}}}, moved.LeftOut)
	requireKeys(t, b, "", "a", "core/keyring")
	_, err = b.Put(t.Context(), "old", nil, backend.PutOptions{})
	require.NoError(t, err)
	_, err = run(t, consul(b, whole))
	require.ErrorContains(t, err, "the destination has 1 key not in the source")

	// Without a token Consul prints an empty array.
	m := consul(b, "[]")
	m.Vault = false
	moved, err = run(t, m)
	require.ErrorContains(t, err, "consul.json contains no keys; consul kv export omits keys that its token cannot read")
	require.False(t, moved.Verified)
}

// TestOthersChange checks that a key that another client modifies or creates during the import is not
// deleted.
func TestOthersChange(t *testing.T) {
	b := newFaultyBackend(t, backend.DefaultLimits())
	put := func(key string) error {
		_, err := b.Store.Put(t.Context(), key, []byte("theirs"), backend.PutOptions{})
		return err
	}
	require.NoError(t, put("v/a"))
	b.beforeDelete = func(key string) error { return put(key) }
	moved, err := run(t, importingVault(b, writeVaultSnapshot(t), DeleteOthers))
	require.ErrorIs(t, err, backend.ErrConflict)
	require.ErrorContains(t, err, "all keys were written, but only 0 of 1 key were deleted: modified concurrently by another client")
	require.False(t, moved.Verified)
	requireKeys(t, b, "v/", "v/a", "v/core/keyring", "v/core/migration")

	// A key that is already gone counts as deleted.
	b.beforeDelete = func(key string) error { return b.Store.Delete(t.Context(), key, backend.DeleteOptions{}) }
	moved, err = run(t, importingVault(b, writeVaultSnapshot(t), DeleteOthers))
	require.NoError(t, err)
	require.Equal(t, 1, moved.Deleted)

	b.beforeDelete = nil
	b.beforePut = func(int, string) error { return put("v/new") }
	moved, err = run(t, importingVault(b, writeVaultSnapshot(t, "b"), ""))
	require.EqualError(t, err, "1 key not in the source appeared during the import: another client is writing here")
	require.Equal(t, []Problem{{Key: "v/new", What: "not in the source, and appeared during the import"}}, moved.Refused.First)
	require.False(t, moved.Verified)
}

// TestManyOthers checks that extra keys beyond maxNamed are counted, and that the import fails if they
// exceed the key limit.
func TestManyOthers(t *testing.T) {
	b := newFaultyBackend(t, backend.DefaultLimits())
	for i := range backend.PageSize + 1 {
		_, err := b.Store.Put(t.Context(), fmt.Sprintf("v/%04d", i), nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	moved, err := run(t, importingVault(b, writeVaultSnapshot(t), ""))
	require.Error(t, err)
	require.Equal(t, backend.PageSize+1, moved.Refused.Count)
	require.Len(t, moved.Refused.First, maxNamed)

	m := importingVault(b, writeVaultSnapshot(t), DeleteOthers)
	m.limit = backend.PageSize
	_, err = run(t, m)
	require.ErrorContains(t, err, "and the keys to delete together exceed the limit of 1000 keys")
	require.Zero(t, b.puts)
	m = importingVault(b, writeVaultSnapshot(t), DeleteOthers)
	moved, err = run(t, m)
	require.NoError(t, err)
	require.Equal(t, backend.PageSize+1, moved.Deleted)
	requireKeys(t, b, "v/", "v/core/keyring")
}
