package command

import (
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
)

func newKeygen(s *streams) *command {
	c := newCommand(s, "keygen", "", "Generate a ring's secret, or a gossip key")
	c.text = `The output is 32 random bytes in base64. Configure it on every node, as secret in
the configuration file or as CHORD_SECRET. A ring with certificates takes it as
gossip_key instead. Avoid the flags, which are visible in the process list.

To rotate either, do three rolling restarts: with OLD,NEW, then with NEW,OLD, and
finally with NEW.`
	asJSON := c.flags.Bool("json", false, "Print the output as JSON")
	c.run = func(context.Context, []string) error {
		text := ringdir.NewGossipKey()
		if *asJSON {
			return printJSON(c.stdout, map[string]string{"secret": text, "gossip_key": text})
		}
		_, err := fmt.Fprintln(c.stdout, text)
		return err
	}
	return c
}
