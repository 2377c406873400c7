package command

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
)

// treeTimeout is the default timeout of a recursive delete. On full disks, the delete may have to wait for
// compactions, and for half a minute on a write that too few owners had space for.
const treeTimeout = 2 * time.Minute

// deletedTree is the -json output of a recursive delete.
type deletedTree struct {
	Prefix string `json:"prefix"`
	Keys   int    `json:"keys"`
}

func newDelete(s *streams) *command {
	c := newCommand(s, "kv delete", "KEY", "Delete a key")
	c.text = `Deleting a key that does not exist is not an error.

With -recurse, the command deletes every key that begins with KEY; use a/ for the
folder a. The delete is not atomic if it covers thousands of keys, or more than
32 MiB of values while a disk is full. If it covers keys of an active Vault or OpenBao
server, the command prints a warning, and asks for confirmation at a terminal.`
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlagsTimeout(s, c.flags, defaultTimeout,
		fmt.Sprintf("Time out after this `DURATION`. Default: %v, or %v with -recurse", defaultTimeout, printable.Duration(treeTimeout))).mutating()
	var cas condition
	c.flags.Var(&cas, "cas", casUsage)
	recurse := c.flags.Bool("recurse", false, "Delete every key that begins with KEY")
	yes := c.flags.Bool("yes", false, "Confirm -recurse with an empty KEY, or under an active Vault or OpenBao server")
	c.run = func(ctx context.Context, args []string) error {
		switch given := c.given("cas", "recurse"); {
		case len(given) > 1:
			return usagef("-cas and -recurse are mutually exclusive")
		case *yes && !*recurse:
			return usagef("-yes applies only to -recurse")
		case *recurse && args[0] == "" && !*yes:
			return usagef("an empty KEY matches every key; add -yes to delete them all")
		}
		if *recurse && len(c.given("timeout")) == 0 {
			a.timeout = treeTimeout
		}
		if *recurse {
			return a.withClient(func(agent *httpapi.Client) error { return a.deleteTree(ctx, agent, args[0], *yes) })
		}
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			if len(c.given("cas")) == 0 && absent(ctx, agent, args[0]) {
				return a.nothingDeleted(ctx, agent, args[0])
			}
			err := agent.Delete(ctx, args[0], backend.DeleteOptions{If: cas.Condition})
			switch {
			case err != nil:
				return err
			case a.json:
				return printJSON(c.stdout, writeJSON{Key: args[0]})
			}
			_, err = fmt.Fprintf(c.stdout, "deleted %q\n", args[0])
			return err
		})
	}
	return c
}

// absent reports whether key is known not to exist.
func absent(ctx context.Context, agent *httpapi.Client, key string) bool {
	_, err := agent.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbCheckNotExists, Key: key}})
	return err == nil
}

// nothingDeleted reports that key did not exist, and suggests -recurse if it is a prefix of other keys.
func (a *clientFlags) nothingDeleted(ctx context.Context, agent *httpapi.Client, key string) error {
	if a.json {
		return printJSON(a.stdout, writeJSON{Key: key})
	}
	text := fmt.Sprintf("key %q not found; nothing was deleted", key)
	if page, err := agent.List(ctx, backend.ListQuery{Prefix: key, Limit: 1}); err == nil && len(page.Items) > 0 {
		text += fmt.Sprintf("; use -recurse to delete the keys with this prefix, such as %q", page.Items[0].Name)
	}
	_, err := fmt.Fprintln(a.stdout, text)
	return err
}

// deleteTree deletes the keys under prefix and prints how many it had listed beforehand.
func (a *clientFlags) deleteTree(ctx context.Context, agent *httpapi.Client, prefix string, yes bool) error {
	overlaps := func(other string) bool { return strings.HasPrefix(prefix, other) || strings.HasPrefix(other, prefix) }
	if err := a.confirmUnderHost(ctx, agent, yes, overlaps); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	names, err := list(ctx, agent, backend.ListQuery{Prefix: prefix})
	if err != nil {
		return err
	}
	if err := agent.DeleteTree(ctx, prefix); err != nil {
		return err
	}
	if a.json {
		return printJSON(a.stdout, deletedTree{Prefix: prefix, Keys: len(names)})
	}
	_, err = fmt.Fprintf(a.stdout, "deleted %s under %q\n", count(len(names), "key"), prefix)
	return err
}
