package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

func newPolicy(s *streams) *command {
	return newGroup(s, "policy", "Manage ACL policies", "put", "get", "list", "delete")
}

// maxPolicyFile is the maximum size of a rules file in bytes.
const maxPolicyFile = 64 << 10

func newPolicyPut(s *streams) *command {
	c := newCommand(s, "policy put", "NAME FILE|-", "Create a policy or replace its rules")
	c.text = `The rules use Consul's syntax:

    key_prefix "app/"  { policy = "write" }    read, write or deny; the longest prefix wins
    key "app/secret"   { policy = "deny" }     an exact key overrides all prefixes
    session_prefix ""  { policy = "write" }    sessions and locks, by node name
    agent_prefix ""    { policy = "read" }     status, ring and metrics
    node_prefix ""     { policy = "read" }     the nodes that members lists
    operator = "write"                         remove members and compact disks
    acl = "write"                              tokens, policies and roles

To save a snapshot, a token needs acl = "write" and read access to all keys. To restore
one, it needs acl = "write" and operator = "write".

The change applies to all tokens with this policy within seconds.`
	c.minArgs, c.maxArgs = 2, 2
	a := addClientFlags(s, c.flags).mutating()
	description := c.flags.String("description", "", "A human-readable description, as free `TEXT`")
	c.run = func(ctx context.Context, args []string) error {
		rules, err := s.readRules(args[1])
		if err != nil {
			return err
		}
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			p := httpapi.Policy{Name: args[0], Description: *description, Rules: rules}
			all, err := agent.Policies(ctx)
			if err != nil {
				return err
			}
			for _, before := range all {
				if before.Name == p.Name {
					if p.ID, p.Datacenters = before.ID, before.Datacenters; len(c.given("description")) == 0 {
						p.Description = before.Description
					}
				}
			}
			made, err := agent.PutPolicy(ctx, p)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, made)
			}
			return nil
		})
	}
	return c
}

// readRules reads policy rules from a text file, or from standard input if name is "-".
func (s *streams) readRules(name string) (string, error) {
	in := s.stdin
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return "", err
		}
		defer f.Close() // read-only
		in = f
	}
	text, err := textfile.Read(in, maxPolicyFile)
	if errors.Is(err, textfile.ErrTooLong) {
		return "", fmt.Errorf("%s exceeds %d bytes; split it into several policies", name, maxPolicyFile)
	}
	if err != nil {
		return "", fmt.Errorf("cannot read %s: %w", name, err)
	}
	if len(bytes.TrimSpace(text)) == 0 { // typically the output of a failed command
		return "", fmt.Errorf("%s is empty, so nothing was changed; use {} for a policy without rules", name)
	}
	return string(text), nil
}

func newPolicyGet(s *streams) *command {
	c := newCommand(s, "policy get", "NAME", "Print the rules of a policy")
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			p, err := agent.Policy(ctx, args[0])
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, p)
			}
			_, err = io.WriteString(c.stdout, p.Rules)
			return err
		})
	}
	return c
}

func newPolicyList(s *streams) *command {
	c := newCommand(s, "policy list", "", "List policies")
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, _ []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			all, err := agent.Policies(ctx)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c.stdout, all)
			}
			rows := [][]string{{"NAME", "ID", "DESCRIPTION"}}
			for _, p := range all {
				rows = append(rows, []string{p.Name, p.ID, p.Description})
			}
			return printTable(c.stdout, rows)
		})
	}
	return c
}

func newPolicyDelete(s *streams) *command {
	c := newCommand(s, "policy delete", "NAME", "Delete a policy; its tokens lose the permissions within seconds")
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags).mutating()
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			return agent.DeletePolicy(ctx, args[0])
		})
	}
	return c
}
