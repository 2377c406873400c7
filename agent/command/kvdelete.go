package command

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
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
32 MiB of values while a disk is full.

` + activeHostHelp
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlagsTimeout(s, c.flags, defaultTimeout,
		fmt.Sprintf("Time out after this `DURATION`. Default: %v, or %v with -recurse", defaultTimeout, printable.Duration(treeTimeout))).mutating()
	var cas condition
	c.flags.Var(&cas, "cas", casUsage)
	recurse := c.flags.Bool("recurse", false, "Delete every key that begins with KEY")
	yes := c.flags.Bool("yes", false, "Confirm -recurse with an empty KEY, or a change to the keys of an active Vault or OpenBao server")
	c.run = func(ctx context.Context, args []string) error {
		switch given := c.given("cas", "recurse"); {
		case len(given) > 1:
			return usagef("-cas and -recurse are mutually exclusive")
		case *recurse && args[0] == "" && !*yes:
			return usagef("an empty KEY matches every key; add -yes to delete them all")
		}
		if *recurse && len(c.given("timeout")) == 0 {
			a.timeout = treeTimeout
		}
		return a.withClient(func(agent *httpapi.Client) error {
			if *recurse {
				return a.deleteTree(ctx, agent, args[0], *yes)
			}
			return a.deleteKey(ctx, agent, args[0], cas.Condition, *yes)
		})
	}
	return c
}

func (a *clientFlags) deleteKey(ctx context.Context, agent *httpapi.Client, key string, cas backend.Condition, yes bool) error {
	check, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	if cas == (backend.Condition{}) && absent(check, agent, key) {
		return a.nothingDeleted(check, agent, key)
	}
	if check.Err() != nil {
		return backend.CheckContext(check, key)
	}
	return a.changeKeys(ctx, agent, yes, activeserver.OfKey(key), func(ctx context.Context) error {
		err := agent.Delete(ctx, key, backend.DeleteOptions{If: cas})
		switch {
		case err != nil:
			return err
		case a.json:
			return printJSON(a.stdout, writeJSON{Key: key})
		}
		_, err = fmt.Fprintf(a.stdout, "deleted %q\n", key)
		return err
	})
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
	return a.changeKeys(ctx, agent, yes, activeserver.OfTree(prefix), func(ctx context.Context) error {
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
	})
}
