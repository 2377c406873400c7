package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

func newToken(s *streams) *command {
	return newGroup(s, "token", "Manage ACL tokens", "bootstrap", "create", "clone", "list", "info", "update", "delete")
}

func newTokenBootstrap(s *streams) *command {
	c := newCommand(s, "token bootstrap", "", "Enable ACLs and create the first token")
	c.text = `Within seconds, the whole ring requires tokens and denies requests without one.
Running clients are rejected until you give them tokens.

The first token has every permission. Its secret is printed once and is not stored.
Save it with -secret-file, and point CHORD_TOKEN_FILE at that file.
If you lose it, create another on a member's machine, which needs no token:

    chord-plugin token create -policy global-management -data-dir DIR`
	a := addClientFlags(s, c.flags).mutating()
	secretFile := c.secretFileFlag()
	c.run = func(ctx context.Context, _ []string) error {
		return a.issueToken(ctx, *secretFile, func(ctx context.Context, agent *httpapi.Client) (*httpapi.Token, error) {
			t, err := agent.Bootstrap(ctx)
			if phrase.In(err, phrase.BootstrapDone) {
				// The agent's own advice, recovery_token, takes a restart.
				return nil, fmt.Errorf("%w\n%s", err, lostTokenAdvice)
			}
			return t, err
		})
	}
	return c
}

const lostTokenAdvice = `Nothing was changed. To replace a lost token without a restart, run this on a member's machine:
    chord-plugin token create -policy global-management -data-dir DIR`

// tokenFlags holds the flags that describe a token.
type tokenFlags struct {
	httpapi.TokenRequest
	policies, roles listFlag
	identities      *identityFlags
}

// request returns the token that the flags describe.
func (f *tokenFlags) request() httpapi.TokenRequest {
	req := f.TokenRequest
	req.Policies, req.Roles, req.ServiceIdentities, req.NodeIdentities = f.policies, f.roles, f.identities.services, f.identities.nodes
	return req
}

// listFlag is a flag that can be repeated, or given as a comma-separated list.
type listFlag []string

func (l *listFlag) String() string { return strings.Join(*l, ",") }

func (l *listFlag) Set(v string) error {
	for one := range strings.SplitSeq(v, ",") {
		*l = append(*l, strings.TrimSpace(one))
	}
	return nil
}

func (c *command) tokenFlags() *tokenFlags {
	f := &tokenFlags{identities: c.identityFlags()}
	c.flags.Var(&f.policies, "policy", "The `NAME` of a policy to attach; can be repeated")
	c.flags.Var(&f.roles, "role", "The `NAME` of a role to attach; can be repeated")
	c.flags.StringVar(&f.Description, "description", "", "A human-readable description, as free `TEXT`, such as the token's owner")
	return f
}

func newTokenCreate(s *streams) *command {
	c := newCommand(s, "token create", "", "Create a token and print its secret")
	c.text = `The token's policies, roles and identities determine its permissions; see chord-plugin
policy and chord-plugin role. The policies global-management and global-read-only
are built in.`
	a := addClientFlags(s, c.flags).mutating()
	f := c.tokenFlags()
	c.flags.DurationVar(&f.ExpiresAfter, "ttl", 0, "Expire the token after this `DURATION`, such as 24h. Default: never")
	secretFile := c.secretFileFlag()
	c.run = func(ctx context.Context, _ []string) error {
		if len(f.policies)+len(f.roles) == 0 && f.identities.empty() {
			return usagef("a token without a policy has no permissions; specify one with -policy, or a role or an identity")
		}
		if f.ExpiresAfter < 0 || f.ExpiresAfter > 0 && f.ExpiresAfter < time.Second {
			return usagef("-ttl: invalid value %v; expected at least 1s", f.ExpiresAfter)
		}
		return a.issueToken(ctx, *secretFile, func(ctx context.Context, agent *httpapi.Client) (*httpapi.Token, error) {
			return agent.CreateToken(ctx, f.request())
		})
	}
	return c
}

func newTokenClone(s *streams) *command {
	c := newCommand(s, "token clone", "ACCESSOR", "Create a copy of a token with a new secret")
	c.text = `The copy has the same policies, roles, identities and expiration time. To rotate a
secret, clone its token, give the new secret to the client, and delete the original.`
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags).mutating()
	description := c.flags.String("description", "", "A human-readable description, as free `TEXT`. Default: that of the original")
	secretFile := c.secretFileFlag()
	c.run = func(ctx context.Context, args []string) error {
		return a.issueToken(ctx, *secretFile, func(ctx context.Context, agent *httpapi.Client) (*httpapi.Token, error) {
			return agent.CloneToken(ctx, args[0], *description)
		})
	}
	return c
}

func newTokenUpdate(s *streams) *command {
	c := newCommand(s, "token update", "ACCESSOR", "Replace the policies, roles or identities of a token")
	c.text = `ACCESSOR is an accessor ID from chord-plugin token list, or a prefix of one. The
policies that you specify replace all existing ones, and so do roles and identities.
Whatever you do not specify stays as it is. The anonymous token, which applies
to requests without a token, has the accessor 00000000-0000-0000-0000-000000000002.`
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags).mutating()
	f := c.tokenFlags()
	noPolicies := c.flags.Bool("no-policies", false, "Detach all policies")
	noRoles := c.flags.Bool("no-roles", false, "Detach all roles")
	noIdentities := c.flags.Bool("no-identities", false, "Remove all service and node identities")
	c.run = func(ctx context.Context, args []string) error {
		newPolicies, newRoles, newIdentities := len(f.policies) > 0, len(f.roles) > 0, !f.identities.empty()
		switch {
		case newPolicies && *noPolicies:
			return usagef("specify either the complete set of policies with -policy, or -no-policies")
		case newRoles && *noRoles:
			return usagef("specify either the complete set of roles with -role, or -no-roles")
		case newIdentities && *noIdentities:
			return usagef("specify either the complete set of identities, or -no-identities")
		case !newPolicies && !*noPolicies && !newRoles && !*noRoles && !newIdentities && !*noIdentities && len(c.given("description")) == 0:
			return usagef("nothing to change; specify either the complete set of policies with -policy, or -no-policies, or roles, identities or a description")
		}
		req := f.request()
		if *noRoles {
			req.Roles = []string{}
		}
		if newIdentities || *noIdentities { // ChangeToken keeps what is nil.
			req.ServiceIdentities = append([]httpapi.ServiceIdentity{}, req.ServiceIdentities...)
			req.NodeIdentities = append([]httpapi.NodeIdentity{}, req.NodeIdentities...)
		}
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			before, err := agent.Token(ctx, args[0])
			if err != nil {
				return err
			}
			if len(c.given("description")) == 0 {
				req.Description = before.Description
			}
			if !newPolicies && !*noPolicies {
				for _, p := range before.Policies {
					req.Policies = append(req.Policies, p.ID)
				}
			}
			t, err := agent.ChangeToken(ctx, args[0], req)
			if err != nil {
				return err
			}
			return a.printToken(t)
		})
	}
	return c
}

func newTokenInfo(s *streams) *command {
	c := newCommand(s, "token info", "[ACCESSOR]", "Show a token (default: the current one)")
	c.maxArgs = 1
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			t, err := agent.Token(ctx, append(args, "self")[0])
			if err != nil {
				return err
			}
			t.SecretID = "" // the caller already has it, and others may see the screen
			return a.printToken(t)
		})
	}
	return c
}

func newTokenList(s *streams) *command {
	c := newCommand(s, "token list", "", "List tokens, without their secrets")
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, _ []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			all, err := agent.Tokens(ctx)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, all)
			}
			rows := [][]string{{"ACCESSOR", "POLICIES", "CREATED", "EXPIRES", "DESCRIPTION"}}
			for i := range all {
				rows = append(rows, []string{all[i].AccessorID, grants(&all[i]), all[i].CreateTime.Format(time.DateOnly), expiry(&all[i]), all[i].Description})
			}
			return printTable(c.stdout, rows)
		})
	}
	return c
}

func newTokenDelete(s *streams) *command {
	c := newCommand(s, "token delete", "ACCESSOR", "Delete a token; requests with it are denied within seconds")
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags).mutating()
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error { return agent.DeleteToken(ctx, args[0]) })
	}
	return c
}

// grants lists a token's policies, followed by its roles and identities.
func grants(t *httpapi.Token) string {
	all := []string{linkNames(t.Policies)}
	for _, r := range t.Roles {
		all = append(all, "role "+r.Name)
	}
	all = append(all, identityNames(t.ServiceIdentities, t.NodeIdentities))
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), ", ")
}

func expiry(t *httpapi.Token) string {
	if t.ExpirationTime == nil {
		return ""
	}
	return t.ExpirationTime.Local().Format("2006-01-02 15:04")
}

// printToken prints a token, including its secret if the response has it.
func (a *clientFlags) printToken(t *httpapi.Token) error {
	if a.json {
		return printJSON(a.stdout, t)
	}
	if err := printPairs(a.stdout, [][2]string{
		{"accessor", t.AccessorID}, {"secret", t.SecretID}, {"policies", linkNames(t.Policies)}, {"roles", linkNames(t.Roles)},
		{"identities", identityNames(t.ServiceIdentities, t.NodeIdentities)}, {"expires", expiry(t)}, {"description", t.Description},
	}); err != nil || t.SecretID == "" {
		return err
	}
	_, err := fmt.Fprintln(a.stderr, "the secret is shown only once; use the accessor to refer to this token")
	return err
}
