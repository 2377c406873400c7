package command

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

var setAsideName = regexp.MustCompile(`^damaged-[0-9]+$`)

func newDiscard(s *streams) *command {
	c := newCommand(s, "discard", "DIR/damaged-N", "Delete a damaged store that a member has set aside")
	c.text = `Run this on the member's machine or in its container, once chord-plugin verify has
succeeded. Until then, salvage may need the store. The member can keep running.
The command deletes no other kind of directory, and needs no agent.`
	c.minArgs, c.maxArgs = 1, 1
	c.run = func(_ context.Context, args []string) error {
		path := filepath.Clean(args[0])
		if !setAsideName.MatchString(filepath.Base(path)) {
			return usagef("%q is not a store that was set aside; specify the path that status shows, such as DIR/damaged-1", args[0])
		}
		if _, err := os.Lstat(path); err != nil {
			return err
		}
		// A member's own data directory may have such a name too.
		if _, err := os.Stat(filepath.Join(filepath.Dir(path), "FORMAT")); err != nil {
			return usagef("%s is not inside a data directory: %w", path, err)
		}
		if err := os.RemoveAll(path); err != nil {
			return err
		}
		_, err := fmt.Fprintln(c.stdout, "deleted", path)
		return err
	}
	return c
}
