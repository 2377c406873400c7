package throwaway

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

const prefix = "vault/"

// uuids expands the names of mounts and namespaces.
var uuids = strings.NewReplacer(
	"KV", "11111111-0000-0000-0000-000000000000", "DB", "22222222-0000-0000-0000-000000000000",
	"ID", "33333333-0000-0000-0000-000000000000", "KEPT", "44444444-0000-0000-0000-000000000000",
	"GONE", "55555555-0000-0000-0000-000000000000",
)

func newRing(t *testing.T, keys ...string) *memory.Store {
	ring := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	for _, key := range keys {
		_, err := ring.Put(t.Context(), prefix+uuids.Replace(key), []byte("today"), backend.PutOptions{})
		require.NoError(t, err)
	}
	return ring
}

func open(t *testing.T, c Contents, past ...string) *Storage {
	c.Prefix = prefix
	s, err := NewStorage(t.Context(), c)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	for _, key := range past {
		require.NoError(t, s.AddPast(t.Context(), prefix+uuids.Replace(key), []byte("past")))
	}
	return s
}

func valueOf(t *testing.T, s *Storage, key string) string {
	e, err := s.Get(t.Context(), uuids.Replace(key), backend.GetOptions{})
	require.NoError(t, err)
	if e == nil {
		return ""
	}
	return string(e.Value)
}

func TestWhereEachKeyComesFrom(t *testing.T) {
	type source struct{ exists, want string }
	sources := map[string]source{
		"core/keyring":                      {"today past", "today"},
		"core/auth":                         {"today past", "today"},
		"core/audit":                        {"today past", "today"},
		"core/mounts":                       {"today past", "past"},
		"core/mounts/DB":                    {"today", ""},
		"core/lock":                         {"today past", ""},
		"core/leader/a":                     {"today past", ""},
		"sys/token/id/valid":                {"today past", "today"},
		"sys/token/id/revoked":              {"past", ""},
		"sys/policy/deleted":                {"past", ""},
		"sys/expire/id/auth/token/create/a": {"today past", "today"},
		"sys/expire/id/database/creds/a":    {"today past", ""},
		"sys/expire/token/a/b":              {"today past", ""},
		"auth/DB/config":                    {"today past", ""},
		"logical/DB/config/a":               {"today past", ""},
		"logical/DB/packer/template":        {"today past", ""},
		"logical/ID/packer/buckets/1":       {"today past", "today"},
		"logical/KV/secret":                 {"today past", "past"},
		"logical/KV/later":                  {"today", ""},

		"core/namespaces/KEPT":                     {"today past", "today"},
		"core/namespaces/GONE":                     {"past", "past"},
		"core/namespaces/DB":                       {"today", ""},
		"namespaces/KEPT/core/auth/a":              {"today past", "today"},
		"namespaces/KEPT/core/mounts/KV":           {"past", "past"},
		"namespaces/KEPT/sys/token/id/a":           {"today", "today"},
		"namespaces/KEPT/sys/expire/id/database/a": {"today", ""},
		"namespaces/GONE/core/auth/a":              {"past", "past"},
		"namespaces/GONE/sys/token/id/a":           {"past", ""},
	}
	var today, past []string
	for key, s := range sources {
		if strings.Contains(s.exists, "today") {
			today = append(today, key)
		}
		if strings.Contains(s.exists, "past") {
			past = append(past, key)
		}
	}
	ring := newRing(t, today...)
	s := open(t, Contents{Ring: ring, Mount: "11111111"}, past...)
	leases, err := s.List(t.Context(), backend.ListQuery{Prefix: "sys/expire/"})
	require.NoError(t, err)
	require.Empty(t, leases.Items)
	for key, source := range sources {
		require.Equal(t, source.want, valueOf(t, s, key), key)
	}
	require.True(t, s.MountsDiffer())
	require.False(t, s.NeedsPast(uuids.Replace("other/logical/KV/secret")))
	require.Empty(t, valueOf(t, open(t, Contents{Ring: ring, NoAudit: true}), "core/audit"))
}

func TestRightsFollowTheRing(t *testing.T) {
	const token, policy = "sys/token/id/a", "sys/policy/a"
	ring, ctx := newRing(t, "core/keyring", token, policy), t.Context()
	s := open(t, Contents{Ring: ring})
	require.Equal(t, "today", valueOf(t, s, token))
	require.NoError(t, s.put(ctx, token, []byte("used once")))
	require.Equal(t, "used once", valueOf(t, s, token))
	for _, key := range []string{token, policy} {
		require.NoError(t, ring.Delete(ctx, prefix+key, backend.DeleteOptions{}))
		require.Empty(t, valueOf(t, s, key))
	}

	require.NoError(t, ring.Close())
	_, err := s.Get(ctx, token, backend.GetOptions{})
	require.Error(t, err, "without the ring, no token may count as valid")
}

func TestOnlyHarmlessMountsPass(t *testing.T) {
	ring := newRing(t, "core/keyring")
	for key, want := range map[string]string{
		"logical/KV/KV/metadata/a":     "",
		"logical/KV/app/config/db":     "",
		"logical/KV/policy/transit":    "",
		"logical/KV/config":            "other systems",
		"logical/KV/config/postgres":   "other systems",
		"logical/KV/static-role/app":   "other systems",
		"logical/KV/static-roles/aws":  "other systems",
		"logical/KV/packer/buckets/17": "identity engine",
		"logical/DB/secret":            ErrNoMount.Error(),
	} {
		_, err := open(t, Contents{Ring: ring, Mount: "11111111"}, key).Check()
		if want == "" {
			require.NoError(t, err, key)
		} else {
			require.ErrorContains(t, err, want, key)
		}
	}
	_, err := open(t, Contents{Ring: ring}, "logical/KV/a", "logical/DB/a").Check()
	require.ErrorContains(t, err, "several mounts match")
	_, err = NewStorage(t.Context(), Contents{Ring: ring})
	require.ErrorContains(t, err, "check -prefix")
}

func TestNamespacesAboveTheMount(t *testing.T) {
	ring := newRing(t, "core/keyring", "namespaces/KEPT/core/keyring")
	for folder, want := range map[string][]Namespace{
		"":                 nil,
		"namespaces/KEPT/": {{HasOwnSeal: true}},
		"namespaces/GONE/": {{HasOwnSeal: true}, {}},
	} {
		s := open(t, Contents{Ring: ring, Mount: "11111111"}, "core/namespaces/KEPT", "namespaces/KEPT/core/namespaces/GONE", folder+"logical/KV/a")
		got, err := s.Namespaces(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, got, folder)
	}
}
