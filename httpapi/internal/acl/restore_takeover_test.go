package acl

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// region returns another ring, which has a token of its own.
func (s *scenario) region() *scenario {
	other := &scenario{T: s.T, ring: newRing(s.T)}
	other.manager, other.agent = newResolver(s.T, other.ring, ""), newResolver(s.T, other.ring, "")
	var err error
	_, other.root, err = other.manager.Bootstrap(s.Context())
	require.NoError(s, err)
	return other
}

func (s *scenario) takeOver(from *scenario, caller string) (warnings string) {
	done, err := s.manager.Restore(s.Context(), recordsOf(s.T, from.ring), RestoreOptions{TakeOver: true, Caller: caller})
	require.NoError(s, err)
	return strings.Join(done.Warnings, "\n")
}

func (s *scenario) deleteSecret(secret string) {
	token, err := s.manager.Self(s.Context(), secret)
	require.NoError(s, err)
	require.NoError(s, s.manager.DeleteToken(s.Context(), token.Accessor))
}

func TestTakeOver(t *testing.T) {
	runScenario(t, "a return revives no token, at any agent", func(prod *scenario) {
		west := prod.region()
		west.takeOver(prod, west.root)
		west.expect("allowed", west.root, "k")
		west.expect("allowed", prod.secret, "app/k")
		west.deleteSecret(prod.secret)
		require.Contains(prod, prod.takeOver(west, prod.root), prod.accessor+" is deleted")
		prod.expect("unknown", prod.secret, "app/k")
		prod.expect("allowed", prod.root, "k")
		prod.expect("allowed", west.root, "k")
	})
	runScenario(t, "a return undoes no demotion", func(prod *scenario) {
		west := prod.region()
		west.takeOver(prod, west.root)
		_, _, err := west.manager.PutToken(west.Context(), Token{Accessor: prod.accessor, Policies: []string{"limit"}}, "", false)
		require.NoError(west, err)
		prod.takeOver(west, prod.root)
		prod.expect("denied", prod.secret, "app/k")
	})
	runScenario(t, "a caller that the other ring has revoked is not spared", func(prod *scenario) {
		west := prod.region()
		west.takeOver(prod, west.root)
		west.deleteSecret(prod.root)
		west.putPolicy(Policy{Name: "later"})
		require.Contains(prod, prod.takeOver(west, prod.root), "the other ring has revoked it")
		prod.expect("unknown", prod.root, "k")
		prod.expect("allowed", west.root, "k")
	})
	runScenario(t, "unless nobody else could manage the ring", func(prod *scenario) {
		west := prod.region()
		west.takeOver(prod, west.root)
		west.deleteSecret(prod.root)
		west.deleteSecret(west.root)
		prod.takeOver(west, prod.root)
		prod.expect("allowed", prod.root, "k")
	})
	runScenario(t, "the caller keeps policies and roles whose names the other ring uses", func(prod *scenario) {
		prod.moveLimitToRole()
		west := prod.region()
		west.putPolicy(Policy{Name: "app", Rules: `acl = "write"` + "\n" + `key "west" { policy = "write" }`})
		_, err := west.manager.PutRole(west.Context(), Role{Name: "limited", Policies: []string{"app"}})
		require.NoError(west, err)
		_, caller, err := west.manager.PutToken(west.Context(), Token{Roles: []string{"limited"}}, "", true)
		require.NoError(west, err)
		require.Contains(west, west.takeOver(prod, caller), `"app-kept-1"`)
		west.expect("allowed", caller, "west")
		west.expect("denied", caller, "app/k")
		west.expect("denied", prod.secret, "west")
		west.expect("unknown", west.root, "k")
	})
	runScenario(t, "the initial token is spared, and the anonymous one is not", func(prod *scenario) {
		const initial = "5c1f0a52-7d0e-4b6f-9a53-0e6f4d1c2b3a"
		west := &scenario{T: prod.T, manager: newResolver(prod.T, newRing(prod.T), "")}
		west.agent = west.manager
		west.manager.RequireTokens(initial)
		after(maxAge)
		_, _, err := west.manager.PutToken(west.Context(), Token{Accessor: AnonymousToken, Policies: []string{ManagementPolicy}}, "", false)
		require.NoError(west, err)
		west.takeOver(prod, "")
		west.expect("allowed", initial, "k")
		west.expect("denied", "", "k")
	})
}

func TestDropRevoked(t *testing.T) {
	follow := func(s, other *scenario, caller string) {
		require.NoError(s, s.manager.DropRevoked(s.Context(), recordsOf(s.T, other.ring), caller))
		after(maxAge)
	}
	runScenario(t, "a standby ring loses what the other ring has deleted, and keeps its own", func(prod *scenario) {
		west := prod.region()
		follow(west, prod, "")
		west.expect("allowed", west.root, "k")
		west.takeOver(prod, west.root)
		follow(prod, west, "")
		prod.expect("allowed", prod.secret, "app/k")
		west.deleteSecret(prod.secret)
		follow(prod, west, "")
		prod.expect("unknown", prod.secret, "app/k")
		prod.expect("allowed", prod.root, "k")
	})
	runScenario(t, "after a failover that was called off, the first ring deletes its tokens without a marker", func(prod *scenario) {
		west := prod.region()
		west.takeOver(prod, west.root)
		follow(west, prod, "")
		west.expect("allowed", prod.secret, "app/k")
		prod.deleteSecret(prod.secret)
		follow(west, prod, "")
		west.expect("unknown", prod.secret, "app/k")
		west.expect("allowed", prod.root, "k")
		west.expect("allowed", west.root, "k")
	})
	runScenario(t, "a token that may no longer manage the other ring cannot promote this one", func(prod *scenario) {
		admin, secret, err := prod.manager.PutToken(prod.Context(), Token{Policies: []string{ManagementPolicy}}, "", true)
		require.NoError(prod, err)
		west := prod.region()
		west.takeOver(prod, west.root)
		_, _, err = west.manager.PutToken(west.Context(), Token{Accessor: admin.Accessor, Policies: []string{"limit"}}, "", false)
		require.NoError(west, err)
		follow(prod, west, secret)
		prod.expect("allowed", secret, "k")
		follow(prod, west, "")
		prod.expect("unknown", secret, "k")
	})
	runScenario(t, "somebody can still promote it", func(prod *scenario) {
		west := prod.region()
		west.takeOver(prod, west.root)
		west.deleteSecret(prod.root)
		follow(prod, west, "")
		prod.expect("allowed", prod.root, "k")
	})
}
