//go:build nodesim

package chord

import (
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/internal/base/env"
	"github.com/chord-plugin/chord-plugin/internal/protocol/vote"
)

// Simulated returns c for a node of the whole-node simulation, which supports the ring levels up to level.
// The node passes the kind of each incoming message about a register or a vote to received.
func (c Config) Simulated(e env.Env, level int, received func(kind string)) Config {
	c.env, c.level = e, level
	c.dropMessage = func(m register.Message) bool { received(m.Kind.String()); return false }
	c.dropVote = func(kind vote.Kind) bool { received(fmt.Sprint("vote message ", kind)); return false }
	return c
}

// Core lets the simulation inspect the node.
func (n *Node) Core() *core.Core { return n.core }
