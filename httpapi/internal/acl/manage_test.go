package acl

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func TestInvalidTokens(t *testing.T) {
	ctx, res := t.Context(), newResolver(t, newRing(t), "")
	_, _, err := res.PutToken(ctx, Token{}, "", true)
	require.True(t, IsDisabled(err))
	_, _, err = res.BootstrapWith(ctx, "short")
	require.ErrorContains(t, err, "BootstrapSecret is not a valid UUID")
	first, secret, err := res.Bootstrap(ctx)
	require.NoError(t, err)
	const id = "5B1D7E0C-0F43-4C55-9A11-7C2E8F6D3A90"
	token := func(want Token, secret string, isNew bool) error {
		_, _, err := res.PutToken(ctx, want, secret, isNew)
		return err
	}
	policy := func(want Policy) error {
		_, err := res.PutPolicy(ctx, want)
		return err
	}
	for _, one := range []struct {
		want string
		err  error
	}{
		{`No such ACL policy with name or ID "none"`, token(Token{Policies: []string{"none"}}, "", true)},
		{"number 2 of the token's Policies", token(Token{Policies: []string{ReadPolicy, secret}}, "", true)},
		{"SecretID is already in use", token(Token{}, secret, true)},
		{"SecretID is already in use", token(Token{}, first.Accessor, true)},
		{"AccessorID is already in use", token(Token{Accessor: secret}, "", true)},
		{"must differ", token(Token{Accessor: id}, id, true)},
		{"reserved", token(Token{}, ManagementPolicy, true)},
		{"SecretID is not a valid UUID", token(Token{}, "short", true)},
		{"in the past", token(Token{Expires: time.Now().Add(-time.Second)}, "", true)},
		{"SecretID is not permitted", token(Token{Accessor: first.Accessor}, id, false)},
		{"Cannot change expiration time", token(Token{Accessor: first.Accessor, Expires: time.Now().Add(time.Hour)}, "", false)},
		{"cannot toggle local mode", token(Token{Accessor: first.Accessor, Local: true}, "", false)},
		{"ACL not found", token(Token{Accessor: secret}, "", false)},
		{"ACL not found", res.DeleteToken(ctx, secret)},
		{"ACL not found", res.DeletePolicy(ctx, secret)},
		{"is built in", res.DeletePolicy(ctx, "global-management")},
		{"the rules: line 1: ", policy(Policy{Name: "x", Rules: "x"})},
		{"invalid Name", policy(Policy{Name: "x y"})},
		{"Datacenters takes", policy(Policy{Name: "x", Datacenters: []string{""}})},
		{"already exists", policy(Policy{Name: "global-management"})},
	} {
		require.ErrorContains(t, one.err, one.want)
		require.NotContains(t, one.err.Error(), secret[:minAccessorPrefix])
	}
}

// storeAsBefore replaces the rules of the policy "limit" as an earlier version would.
func (s *scenario) storeAsBefore(rules string) {
	require.NoError(s, s.manager.commit(s.Context(), func(*aclSnapshot) ([]backend.TxnOp, error) {
		op, err := set(policyRecord+s.limit.ID, map[string]string{"ID": s.limit.ID, "Name": "limit", "Rules": rules})
		return []backend.TxnOp{op}, err
	}))
	after(maxAge)
}

func TestStoredPolicies(t *testing.T) {
	runScenario(t, "rules that were stored in HCL 2 keep their meaning", func(s *scenario) {
		for _, level := range []string{`"deny"`, `"${"de"}ny"`, `true ? "deny" : "read"`, `"%{for c in ["de", "ny"]}${c}%{endfor}"`, "<<T\n${\"deny\" ~}\nT"} {
			text := "key \"app/$${x}\" {\n  note = 1\n  policy = " + level + "\n}\nkey \"extra\" { policy = \"write\" }\n"
			s.storeAsBefore(text)
			for range 2 {
				s.expect("denied", s.secret, "app/${x}")
				s.expect("allowed", s.secret, "extra")
				read, err := s.agent.Policy(s.Context(), "limit")
				require.NoError(s, err)
				require.Equal(s, text, read.Rules)
				s.putPolicy(Policy{ID: read.ID, Name: read.Name, Description: "written back", Rules: read.Rules})
				after(maxAge)
			}
		}
	})
	runScenario(t, "costly stored rules disable their tokens until they are replaced", func(s *scenario) {
		for _, text := range []string{
			"acl = " + strings.Repeat("(", 60_000), "acl = " + strings.Repeat("!", 60_000), "acl = 1e600000000", `acl = "1e600000000" + 1`,
			`acl = "` + strings.Repeat("%{for a in [0,1,2,3]}", 12) + strings.Repeat("%{endfor}", 12) + `"`,
			`{"acl": ` + strings.Repeat("[", 60_000), `{"acl": 1e600000000}`,
		} {
			_, err := parseStored(text)
			require.Equal(s, errTooCostly, err, excerpt(text))
		}
		s.storeAsBefore("acl = 1e600000000")
		s.expect("denied", s.secret, "app/k")
		s.expect("allowed", s.root, "k")
		s.putPolicy(Policy{ID: s.limit.ID, Name: "limit"})
		after(maxAge)
		s.expect("allowed", s.secret, "app/k")
	})
	runScenario(t, "costly stored rules do not keep a snapshot from being restored", func(s *scenario) {
		s.storeAsBefore(`acl = 1 + 1 == 2 ? "read" : "deny"`)
		records := map[string][]byte{}
		for name, e := range copyOf(s.T, s.ring) {
			require.NoError(s, CheckRecord(name, e.Value))
			records[name] = e.Value
		}
		s.agent = newResolver(s.T, newRing(s.T), "")
		_, err := s.agent.Restore(s.Context(), records, RestoreOptions{})
		require.NoError(s, err)
		s.expect("allowed", s.root, "k")
		s.expect("denied", s.secret, "app/k")
		require.Error(s, CheckRecord(policyRecord+s.limit.ID, []byte(`{"Rules": "no rules"}`)))
	})
	runScenario(t, "earlier versions find rules that they read the same way", func(s *scenario) {
		text := `key "${a}" { policy = "write", } acl = "READ"`
		for datacenter, want := range map[string]string{testDatacenter: `{"acl":"read","key":{"${a}":{"policy":"write"}}}`, "staging": `{}`} {
			p := s.putPolicy(Policy{ID: s.limit.ID, Name: "limit", Rules: text, Datacenters: []string{datacenter}})
			require.Equal(s, text, p.Rules)
			var before struct{ Rules string }
			require.NoError(s, json.Unmarshal(copyOf(s.T, s.ring)[policyRecord+p.ID].Value, &before))
			require.JSONEq(s, want, before.Rules)
		}
	})
}

func TestChangeOnBehalfOfDeletedToken(t *testing.T) {
	runScenario(t, "it fails even if the agent has not heard of the deletion", func(s *scenario) {
		accessor, secret := admin(s.T, s.agent)
		require.NoError(s, s.manager.DeleteToken(s.Context(), accessor))
		_, _, err := s.agent.PutToken(OnBehalfOf(s.Context(), secret), Token{Policies: []string{ManagementPolicy}}, "", true)
		require.Equal(s, ErrUnknownToken, err)
		require.ErrorContains(s, s.agent.DeletePolicy(OnBehalfOf(s.Context(), s.secret), "limit"), "lacks permission 'acl:write'")
	})
}

func TestConcurrentChanges(t *testing.T) {
	runScenario(t, "all succeed, at one agent and at several", func(s *scenario) {
		s.link.set(func(f *faults) { f.latency = 10 * time.Millisecond })
		agents := []*Resolver{s.agent, newResolver(s.T, s.link, ""), newResolver(s.T, s.link, "")}
		errs := make([]error, 90)
		var wg sync.WaitGroup
		for i := range errs {
			wg.Go(func() { _, _, errs[i] = agents[i%len(agents)].PutToken(s.Context(), Token{}, "", true) })
		}
		wg.Wait()
		for _, err := range errs {
			require.NoError(s, err)
		}
		all, err := s.manager.Tokens(s.Context())
		require.NoError(s, err)
		require.Len(s, all, 2+len(errs)+1, "including the anonymous token")
	})
	runScenario(t, "one that runs out of time in the queue says so and has no effect", func(s *scenario) {
		s.link.set(func(f *faults) { f.latency = time.Second })
		var wg sync.WaitGroup
		wg.Go(func() { _, _, _ = s.agent.PutToken(s.Context(), Token{}, "", true) })
		after(time.Millisecond)
		ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
		defer cancel()
		require.Equal(s, backend.NotReady, backend.CodeOf(s.agent.DeleteToken(ctx, s.accessor)))
		wg.Wait()
		s.expect("allowed", s.secret, "app/k")
	})
}
