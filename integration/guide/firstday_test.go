//go:build guide

package guide

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const firstDay = "first-day.md"

// maxTyped is the most commands that the guide may take for three machines.
const maxTyped = 18

// TestGuide follows one cluster from Raft through its first year. Each step builds on those before it.
func TestGuide(t *testing.T) {
	c := newCluster(t, raftStanza)
	c.initialize(t)
	steps := []struct {
		name string
		run  func(*testing.T)
	}{
		{"first day", c.moveFromRaft},
		{"renewed certificates", c.renewCertificates},
		{"scrape", c.scrape},
		{"reboot", c.reboot},
		{"power cut", c.losePower},
		{"late network", c.bootWithoutNetwork},
		{"replaced machine", c.replaceMachine},
		{"bare binary", c.rebuildWithoutPackage},
		{"restore", c.restoreInPlace},
		{"alert", c.alertOnLostMachine},
	}
	for _, step := range steps {
		passed := t.Run(step.name, func(t *testing.T) {
			step.run(t)
			c.checkHealth(t)
		})
		if !passed {
			return
		}
	}
}

func (c *cluster) moveFromRaft(t *testing.T) {
	onRaft := invocations(t, c.servers, "vault")
	typed, setupOutput := c.followSection(t, firstDay, "Set up the ring")
	require.Equal(t, onRaft, invocations(t, c.servers, "vault"), "the first part must leave Vault running")
	require.Regexp(t, `(?m)^all keys are available`, setupOutput)

	writer, revoker := c.startWriter(t, "moving", 50*time.Millisecond), c.startRevoker(t)
	writer.awaitMore(t, 20)
	_, output := c.followSection(t, firstDay, "Shorten the outage") // It is optional, and so does not count.
	require.Contains(t, output, "No server can start")
	writer.awaitMore(t, 20)
	count, output := c.followSection(t, firstDay, "Move the data")
	typed += count
	require.Equal(t, len(c.servers), strings.Count(output, "verified: the ring equals"))
	c.awaitServers(t, c.servers...)
	c.checkSecrets(t, writer.stop())
	revoker.stopAndCheck(t)
	require.Contains(t, oneLine(setupOutput), oneLine(c.storage), "setup must print the stanza of the guide")

	count, _ = c.followSection(t, firstDay, "Back up and monitor")
	typed += count
	require.LessOrEqual(t, typed, maxTyped, "typed commands")

	c.workstation.must(t, "chord-plugin snapshot inspect first.snap")
	c.await(t, "a scheduled snapshot", func() error {
		for _, m := range c.servers {
			_, err := m.root("", "ls /var/backups/chord-plugin/*.snap")
			if err == nil {
				return nil
			}
		}
		return errors.New("no machine has one")
	})
	c.startPrometheus(t)
}

// followSection follows each block where it says, and returns the number of typed commands and their output.
func (c *cluster) followSection(t *testing.T, page, heading string) (typed int, output string) {
	for _, b := range blocksOf(t, page, heading) {
		switch {
		case b.language == "hcl":
			c.replaceStorage(t, b.text)
		case b.place() == onWorkstation:
			output += c.workstation.follow(t, b)
			typed += len(b.commands())
		case b.place() == onEachMachine:
			for _, m := range c.servers {
				output += m.followForItself(t, b)
				typed += len(b.commands())
			}
		case b.place() == onAllAtOnce:
			output += c.followAtOnce(t, b)
			typed += len(c.servers) * len(b.commands())
		case b.place() == onNewMachine:
			output += c.servers[len(c.servers)-1].follow(t, b)
			typed += len(b.commands())
		default:
			t.Fatalf("%s: the block does not begin with a comment that says where it runs", b.source)
		}
	}
	return typed, output
}

// followAtOnce follows a block on all servers at the same time.
func (c *cluster) followAtOnce(t *testing.T, b block) string {
	outputs := make([]string, len(c.servers))
	var terminals sync.WaitGroup
	for i, m := range c.servers {
		terminals.Go(func() {
			t.Run(m.address, func(t *testing.T) { outputs[i] = m.followForItself(t, b) })
		})
	}
	terminals.Wait()
	return strings.Join(outputs, "")
}

// checkHealth checks Vault, and that status finds no problem on any machine.
func (c *cluster) checkHealth(t *testing.T) {
	t.Helper()
	c.checkVault(t)
	c.workstation.awaitSuccess(t, "chord-plugin status -check")
	for _, m := range c.servers {
		m.awaitSuccess(t, "sudo chord-plugin status -check")
		m.must(t, "sudo chord-plugin validate")
	}
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
