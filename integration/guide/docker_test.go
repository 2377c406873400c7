//go:build guide

package guide

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDocker runs the image in the guest's own Docker: first alone, and then in a ring with two packaged members.
func TestDocker(t *testing.T) {
	require.True(t, *inGuest, "only the guest has Docker; run make vm-test")
	l := newLab(t)
	l.mustInDocker(t, "systemctl start docker; mkdir bin; ln -s /payload/new bin/package")
	// Docker's firewall drops what other bridges forward.
	l.mustInDocker(t, "iptables -I FORWARD -i lab -o lab -j ACCEPT")
	typeCommands(t, l, "docker", l.containerBlock(t, "Build the image", "docker load"), l.inDocker)
	if t.Run("one member", l.runOneContainer) {
		t.Run("ring", l.runContainerInRing)
	}
}

// containerBlock returns the block of a section that has a command, with the version under test for the page's example.
func (l *lab) containerBlock(t *testing.T, heading, command string) block {
	const page = "by-hand.md"
	_, example, found := strings.Cut(blocksOf(t, page, "Build the image")[0].text, "VERSION=")
	require.True(t, found)
	version := l.must(t, bareBinary, "version", "-short")
	blocks := blocksOf(t, page, heading)
	i := slices.IndexFunc(blocks, func(b block) bool { return strings.Contains(b.text, command) })
	require.NotEqual(t, -1, i, "the section %q has no %s", heading, command)
	b := blocks[i]
	b.text = strings.ReplaceAll(b.text, strings.TrimSpace(example), strings.TrimSpace(version))
	return b
}

// inDocker runs a command line as root in the guest itself.
func (l *lab) inDocker(line string) (string, error) {
	return l.run("", "env", "HOME=/root", "bash", "-ec", "cd /root; "+line)
}

func (l *lab) mustInDocker(t *testing.T, line string) string {
	t.Helper()
	output, err := l.inDocker(line)
	require.NoError(t, err)
	return output
}

func (l *lab) runOneContainer(t *testing.T) {
	b := l.containerBlock(t, "One container", "docker run")
	typeCommands(t, l, "docker", b, l.inDocker)
	l.mustInDocker(t, bareBinary+" snapshot inspect ring.snap")

	// A new container on the same volume has the key, and serves it on the published port.
	require.Equal(t, "0", strings.TrimSpace(l.mustInDocker(t, "docker stop chord >/dev/null; docker wait chord")))
	l.mustInDocker(t, "docker rm chord; "+b.commands()[0])
	l.await(t, "the key", func() error {
		_, err := l.inDocker(`[ "$(` + bareBinary + ` kv get greeting)" = hello ]`)
		return err
	})
	l.mustInDocker(t, "docker rm -f chord; docker volume rm chord")
}

func (l *lab) runContainerInRing(t *testing.T) {
	w := l.workstation
	w.must(t, "sudo apt install ./chord-plugin_*.deb; chord-plugin init 10.0.0.1 10.0.0.2 "+labAddress)
	var packaged []*machine
	for _, address := range []string{"10.0.0.1", "10.0.0.2"} {
		m := l.addMachine(t, address)
		w.must(t, "scp chord-plugin_*.deb "+address+".bundle "+address+":")
		m.must(t, "sudo apt install ./chord-plugin_*.deb; sudo chord-plugin setup "+address+".bundle")
		packaged = append(packaged, m)
	}
	bundle := labAddress + ".bundle"
	l.mustInDocker(t, "/payload/machine enter "+w.address+" cat /home/admin/ring/"+bundle+" >"+bundle)
	b := l.containerBlock(t, "A ring of containers", "docker run")
	b.text = strings.ReplaceAll(b.text, "10.0.0.1", labAddress)
	typeCommands(t, l, "docker", b, l.inDocker)
	w.awaitSuccess(t, "chord-plugin status -check")

	// Without one packaged member, a write needs the container.
	packaged[1].shutDown(t)
	w.must(t, "chord-plugin kv put greeting hello")
	require.Equal(t, "hello", strings.TrimSpace(l.mustInDocker(t, "docker exec chord chord-plugin kv get greeting 2>/dev/null")))
}
