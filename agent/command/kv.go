package command

import (
	"context"
	"strings"
)

func newKV(s *streams) *command {
	return newGroup(s, "kv", "Read and write keys", "get", "put", "delete", "list", "watch")
}

// newGroup returns the command that runs when a group, such as kv, is invoked without a valid subcommand.
func newGroup(s *streams, name, synopsis string, names ...string) *command {
	c := newCommand(s, name, strings.Join(names, "|"), synopsis)
	c.minArgs, c.maxArgs = 1, 1<<10
	c.run = func(_ context.Context, args []string) error {
		return usagef("%s", noCommand(s.commands(), name, args[0]))
	}
	return c
}
