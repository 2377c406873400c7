package command

import (
	"context"
	"strings"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

func newRole(s *streams) *command {
	return newGroup(s, "role", "Manage ACL roles", "put", "info", "list", "delete")
}

func newRolePut(s *streams) *command {
	c := newCommand(s, "role put", "NAME", "Create a role or replace its policies and identities")
	c.text = `A role is a named set of policies and identities. Give it to tokens with -role.
The policies and identities that you specify replace all existing ones. The change
applies to all tokens with this role within seconds.`
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags).mutating()
	var policies listFlag
	c.flags.Var(&policies, "policy", "The `NAME` of a policy to attach; can be repeated")
	ids := c.identityFlags()
	description := c.flags.String("description", "", "A human-readable description, as free `TEXT`")
	c.run = func(ctx context.Context, args []string) error {
		if len(policies) == 0 && ids.empty() {
			return usagef("a role without policies or identities has no effect; specify -policy, -service-identity or -node-identity")
		}
		r := httpapi.Role{Name: args[0], Description: *description, ServiceIdentities: ids.services, NodeIdentities: ids.nodes}
		for _, name := range policies {
			r.Policies = append(r.Policies, httpapi.PolicyLink{Name: name})
		}
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			all, err := agent.Roles(ctx)
			if err != nil {
				return err
			}
			for _, before := range all {
				if before.Name == r.Name {
					if r.ID = before.ID; len(c.given("description")) == 0 {
						r.Description = before.Description
					}
				}
			}
			made, err := agent.PutRole(ctx, r)
			if err != nil || !a.json {
				return err
			}
			return printJSON(c.stdout, made)
		})
	}
	return c
}

func newRoleInfo(s *streams) *command {
	c := newCommand(s, "role info", "NAME", "Show a role")
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			r, err := agent.Role(ctx, args[0])
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, r)
			}
			return printPairs(c.stdout, [][2]string{
				{"name", r.Name}, {"id", r.ID}, {"policies", linkNames(r.Policies)},
				{"identities", identityNames(r.ServiceIdentities, r.NodeIdentities)}, {"description", r.Description},
			})
		})
	}
	return c
}

func newRoleList(s *streams) *command {
	c := newCommand(s, "role list", "", "List roles")
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, _ []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			all, err := agent.Roles(ctx)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, all)
			}
			rows := [][]string{{"NAME", "POLICIES", "IDENTITIES", "DESCRIPTION"}}
			for _, r := range all {
				rows = append(rows, []string{r.Name, linkNames(r.Policies), identityNames(r.ServiceIdentities, r.NodeIdentities), r.Description})
			}
			return printTable(c.stdout, rows)
		})
	}
	return c
}

func newRoleDelete(s *streams) *command {
	c := newCommand(s, "role delete", "NAME", "Delete a role; its tokens lose its policies and identities within seconds")
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags).mutating()
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error { return agent.DeleteRole(ctx, args[0]) })
	}
	return c
}

// linkNames lists the names of policies or roles.
func linkNames[L httpapi.PolicyLink | httpapi.RoleLink](links []L) string {
	var names []string
	for _, l := range links {
		names = append(names, httpapi.PolicyLink(l).Name)
	}
	return strings.Join(names, ", ")
}
