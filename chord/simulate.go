//go:build nodesim

package chord

import (
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/internal/base/env"
)

// Simulated returns c for a node of the whole-node simulation, which supports the ring levels from baseLevel to level.
// The node passes each incoming message about a register or a vote to the two functions.
func (c Config) Simulated(e env.Env, baseLevel, level int, onMessage func(register.Message), onVote func(vote.Kind)) Config {
	c.env, c.baseLevel, c.level = e, baseLevel, level
	c.dropMessage = func(m register.Message) bool { onMessage(m); return false }
	c.dropVote = func(kind vote.Kind) bool { onVote(kind); return false }
	return c
}

// Core lets the simulation inspect the node.
func (n *Node) Core() *core.Core { return n.core }

// Repairer lets the simulation suspend anti-entropy.
func (n *Node) Repairer() *repair.Repairer { return n.repair }
