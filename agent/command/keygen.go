package command

import (
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
)

func newKeygen(s *streams) *command {
	c := newCommand(s, "keygen", "", "Generate a gossip encryption key")
	c.text = `The key is 32 random bytes in base64. Configure the same key on every node, as
gossip_key in the configuration file or as CHORD_GOSSIP_KEY. Avoid the flag, which
is visible in the process list.

To rotate the key, do three rolling restarts: with OLD,NEW, then with NEW,OLD, and
finally with NEW.`
	asJSON := c.flags.Bool("json", false, "Print the output as JSON")
	c.run = func(context.Context, []string) error {
		text := ringdir.NewGossipKey()
		if *asJSON {
			return printJSON(c.stdout, map[string]string{"gossip_key": text})
		}
		_, err := fmt.Fprintln(c.stdout, text)
		return err
	}
	return c
}
