package acl

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Restored tokens work again, both in a ring without tokens and in one that has others.
func TestRestore(t *testing.T) { synctest.Test(t, testRestore) }

func testRestore(t *testing.T) {
	ctx, old := t.Context(), newRing(t)
	was := newResolver(t, old, "")
	_, first, err := was.Bootstrap(ctx)
	require.NoError(t, err)
	p, err := was.PutPolicy(ctx, Policy{Name: "app", Rules: `key_prefix "app/" { policy = "write" }`})
	require.NoError(t, err)
	_, app, err := was.PutToken(ctx, Token{Policies: []string{"app"}}, "", true)
	require.NoError(t, err)
	page, err := old.Records(ctx, "")
	require.NoError(t, err)
	records := map[string][]byte{}
	for _, it := range page.Items {
		records[it.Name] = it.Entry.Value
	}

	may := func(res *Resolver, secret, key string) bool {
		rights, err := res.Resolve(ctx, secret)
		require.NoError(t, err)
		return rights.May(Write, Key, key)
	}
	none := newResolver(t, newRing(t), "")
	n, err := none.Restore(ctx, nil, RestoreOptions{})
	require.NoError(t, err)
	require.Zero(t, n)
	require.False(t, none.Enabled())
	n, err = none.Restore(ctx, records, RestoreOptions{})
	require.NoError(t, err)
	require.Equal(t, Restored{Tokens: 2}, n)
	require.True(t, may(none, first, "k"))
	require.True(t, may(none, app, "app/k"))
	require.False(t, may(none, app, "k"))

	others := newResolver(t, newRing(t), "")
	_, own, err := others.Bootstrap(ctx)
	require.NoError(t, err)
	here, err := others.PutPolicy(ctx, Policy{Name: "app", Rules: `key_prefix "other/" { policy = "write" }`})
	require.NoError(t, err)
	_, ownApp, err := others.PutToken(ctx, Token{Policies: []string{"app"}}, "", true)
	require.NoError(t, err)
	_, err = others.Restore(ctx, records, RestoreOptions{})
	require.NoError(t, err)
	for secret, key := range map[string]string{own: "k", first: "k", app: "app/k", ownApp: "app/k"} {
		require.True(t, may(others, secret, key))
	}
	require.False(t, may(others, ownApp, "other/k"))
	all, err := others.Policies(ctx)
	require.NoError(t, err)
	require.Len(t, all, 3)
	require.NotEqual(t, p.ID, here.ID)

	_, err = none.Restore(ctx, map[string][]byte{"policy/x": []byte("{")}, RestoreOptions{})
	require.Equal(t, backend.Internal, backend.CodeOf(err))
}

// A restore cannot enable ACLs once another agent has begun to delete what it has staged.
func TestStagingIsExclusive(t *testing.T) {
	ctx, r := t.Context(), newRing(t)
	restore, err := newResolver(t, r, "").stage(ctx, noTokens, []backend.TxnOp{{Verb: backend.VerbSet, Key: policyRecord + "p"}})
	require.NoError(t, err)
	bootstrap, err := newResolver(t, r, "").stage(ctx, noTokens, nil)
	require.NoError(t, err)
	require.ErrorIs(t, r.ChangeRecords(ctx, restore), backend.ErrConflict)
	require.NoError(t, r.ChangeRecords(ctx, bootstrap))
	require.Empty(t, recordsOf(t, r))
}

func TestRestoreReportsLostAdministrators(t *testing.T) {
	state := func(rules string) *aclSnapshot {
		b := newSnapshot("")
		b.enabled = true
		b.add(tokenRecord+"hash", &Token{Accessor: "a", Policies: []string{"p"}, hash: "hash"})
		b.add(policyRecord+"p", &Policy{rules: mustParse(rules)})
		return b
	}
	after := state(`acl = "deny"`)
	plan := &restorePlan{from: after, after: after}
	require.Empty(t, plan.widened(state("")))
	require.Contains(t, plan.widened(state(`acl = "write"`))[0], "can no longer manage tokens")
}
