package acl

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func (s *scenario) putRole(r Role) *Role {
	made, err := s.manager.PutRole(s.Context(), r)
	require.NoError(s, err)
	return made
}

// moveLimitToRole gives the scenario's token the policy "limit" through a role instead of directly.
func (s *scenario) moveLimitToRole() *Role {
	r := s.putRole(Role{Name: "limited", Policies: []string{"limit"}})
	_, _, err := s.manager.PutToken(s.Context(), Token{Accessor: s.accessor, Policies: []string{"app"}, Roles: []string{"limited"}}, "", false)
	require.NoError(s, err)
	after(maxAge)
	return r
}

func TestRoles(t *testing.T) {
	runScenario(t, "changes of a role and of its policies reach other agents", func(s *scenario) {
		r := s.moveLimitToRole()
		s.expect("denied", s.secret, "app/hidden")
		s.putPolicy(Policy{ID: s.limit.ID, Name: "limit", Rules: `key "app/k" { policy = "deny" }`})
		after(maxAge)
		s.expect("denied", s.secret, "app/k")
		s.putRole(Role{ID: r.ID, Name: "all", Policies: []string{ManagementPolicy}})
		after(maxAge)
		s.expect("allowed", s.secret, "k")

		waiting, stop := s.agent.Follow(s.Context(), s.secret)
		defer stop()
		require.NoError(s, s.manager.DeleteRole(s.Context(), "all"))
		after(maxAge)
		require.Equal(s, ErrRightsReduced, context.Cause(waiting))
		s.expect("denied", s.secret, "k")
	})
	runScenario(t, "roles apply during an outage", func(s *scenario) {
		s.moveLimitToRole()
		s.link.set(func(f *faults) { f.cutOff = true })
		s.restart()
		after(longAfter)
		s.expect("allowed", s.secret, "app/k")
		s.expect("denied", s.secret, "app/hidden")
	})
	runScenario(t, "a copy that lacks a role grants nothing", func(s *scenario) {
		r := s.moveLimitToRole()
		copies := copyOf(s.T, s.ring)
		delete(copies, roleRecord+r.ID)
		s.link.set(func(f *faults) { f.cutOff, f.copies = true, copies })
		s.restart()
		after(longAfter)
		s.expect("unavailable", s.secret, "app/hidden")
	})
	runScenario(t, "a role that was deleted before an outage does not block its tokens", func(s *scenario) {
		require.NoError(s, s.manager.DeleteRole(s.Context(), s.moveLimitToRole().ID))
		after(maxAge)
		s.link.set(func(f *faults) { f.cutOff = true })
		after(longAfter)
		s.expect("allowed", s.secret, "app/k")
	})
	runScenario(t, "a restore links to the roles and policies of the same name", func(s *scenario) {
		s.moveLimitToRole()
		records := map[string][]byte{}
		for name, e := range copyOf(s.T, s.ring) {
			records[name] = e.Value
		}
		s.manager = newResolver(s.T, newRing(s.T), "")
		s.agent = s.manager
		_, _, err := s.manager.Bootstrap(s.Context())
		require.NoError(s, err)
		s.putPolicy(Policy{Name: "limit"})
		here := s.putRole(Role{Name: "limited"})
		_, err = s.manager.Restore(s.Context(), records, RestoreOptions{})
		require.NoError(s, err)
		s.expect("allowed", s.secret, "app/k")
		s.expect("denied", s.secret, "app/hidden")
		token, err := s.manager.Token(s.Context(), s.accessor)
		require.NoError(s, err)
		require.Equal(s, []string{here.ID}, token.Roles)
	})
}

func TestDatacenterDecidesWhatApplies(t *testing.T) {
	runScenario(t, "policies and identities follow a renamed datacenter", func(s *scenario) {
		for _, name := range []string{testDatacenter, "east"} {
			s.putPolicy(Policy{Name: name, Datacenters: []string{name}, Rules: `key "` + name + `" { policy = "write" }`})
			s.putRole(Role{Name: name, Policies: []string{name}, Identities: Identities{
				ServiceIdentities: []ServiceIdentity{{ServiceName: name, Datacenters: []string{name}}},
				NodeIdentities:    []NodeIdentity{{NodeName: name, Datacenter: name}},
			}})
		}
		_, secret, err := s.manager.PutToken(s.Context(), Token{Roles: []string{testDatacenter, "east"}}, "", true)
		require.NoError(s, err)
		for here, other := range map[string]string{testDatacenter: "east", "east": testDatacenter} {
			res := New(s.ring, "", here)
			s.Cleanup(res.Close)
			rights, err := res.Resolve(s.Context(), secret)
			require.NoError(s, err)
			for _, what := range []Resource{Key, Service, Node} {
				require.True(s, rights.May(Write, what, here), what)
				require.False(s, rights.May(Write, what, other), what)
			}
			require.True(s, rights.May(Write, Service, here+"-sidecar-proxy"))
			require.True(s, rights.MayAll(Read, Service, "") && rights.MayAll(Read, Node, ""))
		}
	})
}

func TestPoliciesBesideManagement(t *testing.T) {
	runScenario(t, "their rules are shared, and apply with and without a quorum", func(s *scenario) {
		role := s.moveLimitToRole()
		_, secret, err := s.manager.PutToken(s.Context(), Token{Policies: []string{ManagementPolicy}, Roles: []string{role.ID}}, "", true)
		require.NoError(s, err)
		rights, err := s.agent.Resolve(s.Context(), secret)
		require.NoError(s, err)
		require.Same(s, s.agent.PoliciesByID(role.Policies)[0].rules, rights.sets[1])
		for range 2 {
			s.expect("allowed", secret, "other")
			s.expect("denied", secret, "app/hidden")
			s.ring.down.Store(true)
			after(3 * maxAge)
		}
	})
}
