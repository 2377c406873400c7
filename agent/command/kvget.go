package command

import (
	"bytes"
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// entryJSON is the -json form of an entry. The value is encoded in base64.
type entryJSON struct {
	Key         string `json:"key"`
	Value       []byte `json:"value"`
	Flags       uint64 `json:"flags"`
	Session     string `json:"session,omitempty"`
	CreateIndex uint64 `json:"create_index"`
	ModifyIndex uint64 `json:"modify_index"`
	LockIndex   uint64 `json:"lock_index"`
	LockToken   uint64 `json:"lock_token,omitempty"`
	// ExpiresAfter is a duration such as 30s.
	ExpiresAfter string `json:"expires_after,omitempty"`
}

func toJSON(e *backend.Entry) *entryJSON {
	if e == nil {
		return nil
	}
	j := &entryJSON{
		Key: e.Key, Value: e.Value, Flags: e.Flags, Session: e.Session,
		CreateIndex: e.CreateIndex, ModifyIndex: e.ModifyIndex, LockIndex: e.LockIndex, LockToken: e.LockToken,
	}
	if e.ExpiresAfter > 0 {
		j.ExpiresAfter = e.ExpiresAfter.String()
	}
	return j
}

func newGet(s *streams) *command {
	c := newCommand(s, "kv get", "KEY", "Print the value of a key")
	c.text = `The value is printed unmodified, followed by a newline on a terminal. With -json,
the command prints the whole entry, with the value in base64. The exit code is 3
if the key does not exist.

With -recurse, it prints KEY:VALUE for every key that begins with KEY. With -keys,
it prints only the names, and each folder once. See also chord-plugin kv list.`
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags)
	stale := c.flags.Bool("stale", false, "Read from a single owner: faster, but possibly stale")
	recurse := c.flags.Bool("recurse", false, "Print every key that begins with KEY, with its value")
	names := c.flags.Bool("keys", false, "Print the names that begin with KEY, up to the next slash")
	c.run = func(ctx context.Context, args []string) error {
		if given := c.given("stale", "recurse", "keys"); len(given) > 1 {
			return usagef("-%s and -%s are mutually exclusive", given[0], given[1])
		}
		if *recurse || *names {
			return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
				q := backend.ListQuery{Prefix: args[0], Values: *recurse}
				if *names {
					q.Separator = "/"
				}
				return a.printTree(ctx, agent, q)
			})
		}
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			e, err := agent.Get(ctx, args[0], backend.GetOptions{Stale: *stale})
			switch {
			case err != nil:
				return err
			case e == nil:
				return keyNotFound(ctx, agent, args[0])
			case a.json:
				return printJSON(c.stdout, toJSON(e))
			}
			if _, err := c.stdout.Write(displayValue(e.Value, isTerminal(c.stdout))); err != nil {
				return fmt.Errorf("print the value: %w", err)
			}
			return nil
		})
	}
	return c
}

// displayValue returns the bytes to print for value. On a terminal it appends a newline, so that the prompt
// starts on its own line.
func displayValue(value []byte, onTerminal bool) []byte {
	if !onTerminal || bytes.HasSuffix(value, []byte("\n")) {
		return value
	}
	return append(bytes.Clone(value), '\n')
}

// keyNotFound returns errNoKey, with a hint if key is a prefix of other keys.
func keyNotFound(ctx context.Context, agent *httpapi.Client, key string) error {
	if page, err := agent.List(ctx, backend.ListQuery{Prefix: key, Limit: 1}); err == nil && len(page.Items) > 0 {
		return fmt.Errorf("%w: %q; it is a prefix of other keys, such as %q (see chord-plugin kv list)", errNoKey, key, page.Items[0].Name)
	}
	return fmt.Errorf("%w: %q", errNoKey, key)
}

// printTree prints the results of q. It prints values as KEY:VALUE, like consul kv get.
func (a *clientFlags) printTree(ctx context.Context, agent *httpapi.Client, q backend.ListQuery) error {
	all, err := list(ctx, agent, q)
	if err == nil {
		err = a.explainHidden(ctx, agent, "keys", len(all))
	}
	if err != nil {
		return err
	}
	if a.json {
		return printJSON(a.stdout, all)
	}
	for _, item := range all {
		line := item.Name
		if item.Entry != nil {
			line += ":" + string(item.Entry.Value)
		}
		if _, err := fmt.Fprintln(a.stdout, line); err != nil {
			return err
		}
	}
	return nil
}
