package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord"
)

// Data describes where the node stores its data, for the startup banner.
func (c *Config) Data() string {
	switch {
	case c.devMode():
		return "in memory (single-member ring for evaluation; lost when the agent stops)"
	case c.node.Memory:
		return "in memory (lost when the agent stops)"
	case c.node.DataDir == "":
		return "none (a client stores no keys)"
	}
	return c.node.DataDir
}

// Intention describes how the node will bootstrap or join a ring, for the startup banner.
func (c *Config) Intention() string {
	seeds, expect := strings.Join(c.node.Seeds, ", "), c.node.Expect
	if _, err := os.Stat(filepath.Join(c.node.DataDir, chord.RetiredFile)); err == nil && c.node.DataDir != "" {
		expect = 0 // a node never bootstraps a ring in a former member's directory
	}
	switch {
	case expect == 1 && seeds == "":
		return "bootstrapping a single-member ring"
	case expect == 0 && seeds == "":
		return "waiting for a member of an existing ring"
	case expect == 0:
		return "joining through " + seeds
	}
	return fmt.Sprintf("waiting for %d members with expect = %d to bootstrap one", expect, expect)
}
