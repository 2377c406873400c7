package vaultbench

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

// The application's token has one policy for the workloads, and teamPolicies that grant other paths. A server loads
// them all for each request. It loads none for the root token, which would hide what they cost.
const teamPolicies, rulesPerTeam = 3, 20

// createToken sets s.token.
func (s *system) createToken(ctx context.Context) error {
	policies := map[string][]string{"bench": {vaultfleet.KV + "/*", "kv1/*", "pki/issue/*", "transit/encrypt/*"}}
	for team := range teamPolicies {
		name := fmt.Sprint("team-", team)
		for app := range rulesPerTeam {
			policies[name] = append(policies[name], fmt.Sprintf("%s/data/%s/app-%d/*", vaultfleet.KV, name, app))
		}
	}
	var names []string
	for name, paths := range policies {
		if err := s.configure(ctx, "sys/policies/acl/"+name, fmt.Sprintf(`{"policy":%q}`, policyFor(paths))); err != nil {
			return err
		}
		names = append(names, name)
	}
	a, err := s.active.Must(ctx, s.Root, http.MethodPost, "auth/token/create", map[string]any{"policies": names, "ttl": "24h"})
	if err != nil {
		return err
	}
	s.token = a.String("auth", "client_token")
	return nil
}

func policyFor(paths []string) string {
	var rules strings.Builder
	for _, path := range paths {
		fmt.Fprintf(&rules, `path %q { capabilities = ["create", "read", "update", "list"] }`+"\n", path)
	}
	return rules.String()
}
