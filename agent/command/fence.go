package command

import (
	"context"
	"fmt"
	"strconv"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

// fenceJSON is the -json form of a fence.
type fenceJSON struct {
	Key   string `json:"key"`
	Token uint64 `json:"token"`
	Held  bool   `json:"held"`
}

// droppedJSON is the -json output of fence drop.
type droppedJSON struct {
	Key string `json:"key"`
}

func newFence(s *streams) *command {
	return newGroup(s, "fence", "List and drop lock fences", "list", "drop")
}

func newFenceList(s *streams) *command {
	c := newCommand(s, "fence list", "", "List the locks that have a fence")
	c.text = `A ring keeps fences for up to 1,024 locks. It rejects writes whose fencing token is
below TOKEN. The list includes only locks whose keys your ACL token may read.`
	a := addClientFlags(s, c.flags)
	c.run = func(ctx context.Context, _ []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			all, err := agent.Fences(ctx)
			if err != nil {
				return err
			}
			list, rows := make([]fenceJSON, len(all)), [][]string{{"LOCK", "TOKEN", "STATE"}}
			for i, f := range all {
				list[i] = fenceJSON(f)
				state := "free"
				if f.Held {
					state = "held"
				}
				rows = append(rows, []string{f.Key, strconv.FormatUint(f.Token, 10), state})
			}
			if a.json {
				return printJSON(c.stdout, list)
			}
			return printTable(c.stdout, rows)
		})
	}
	return c
}

func newFenceDrop(s *streams) *command {
	c := newCommand(s, "fence drop", "KEY", "Drop the fence of a lock that is no longer used")
	c.text = `Former holders of the lock can write again afterward, so make sure that none is
still running. The lock must be free, and all members must be up. The exit code is
3 if the lock has no fence.`
	c.minArgs, c.maxArgs = 1, 1
	a := addClientFlags(s, c.flags).mutating()
	c.run = func(ctx context.Context, args []string) error {
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			dropped, err := agent.DropFence(ctx, args[0])
			switch {
			case err != nil:
				return err
			case !dropped:
				return fmt.Errorf("%w: %q", errNoFence, args[0])
			case a.json:
				return printJSON(a.stdout, droppedJSON{Key: args[0]})
			}
			_, err = fmt.Fprintf(a.stdout, "dropped the fence of %q\n", args[0])
			return err
		})
	}
	return c
}
