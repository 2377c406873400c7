//go:build guide

package guide

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const workstationAddress = "10.0.0.100"

// A machine is a Debian system in the lab. Its user admin may use sudo, and log in from the workstation.
type machine struct {
	lab     *lab
	address string
	// dir is where admin types commands.
	dir string
}

// addWorkstation adds the user's own machine, with the package in a private directory.
func (l *lab) addWorkstation(t *testing.T) {
	w := l.addMachine(t, workstationAddress)
	l.key = w.must(t, `ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519 && cat .ssh/id_ed25519.pub`)
	w.must(t, "mkdir -m 700 ring && cp /payload/new/*.deb ring")
	w.dir = "~/ring"
	l.workstation = w
}

// addMachine installs and boots a machine.
func (l *lab) addMachine(t *testing.T, address string) *machine {
	m := &machine{lab: l, address: address, dir: "~"}
	l.machines[address] = m
	m.boot(t)
	m.mustRoot(t, l.key, "/payload/add-admin")
	l.await(t, address+" to finish booting", func() error {
		_, err := m.root("", "systemctl is-active multi-user.target")
		return err
	})
	return m
}

// control runs an action of testdata/machine.
func (m *machine) control(t *testing.T, action string) {
	m.lab.must(t, "/payload/machine", action, m.address)
}

func (m *machine) boot(t *testing.T) {
	m.control(t, "boot")
	m.control(t, "connect")
}

func (m *machine) shutDown(t *testing.T) {
	_, _ = m.root("", "systemctl --no-block poweroff") // The shutdown may kill the command.
	m.control(t, "halted")
}

// root runs a script of the test's own as root.
func (m *machine) root(stdin, script string) (string, error) {
	return m.lab.run(stdin, "/payload/machine", "enter", m.address, "bash", "-ec", script)
}

func (m *machine) mustRoot(t *testing.T, stdin, script string) string {
	t.Helper()
	output, err := m.root(stdin, script)
	require.NoError(t, err, "on %s", m.address)
	return output
}

// run runs a command line as admin, in a login shell at a terminal. Nobody answers questions.
func (m *machine) run(line string) (string, error) {
	return m.lab.run("", "/payload/machine", "enter", m.address, "env", "-i", "TERM=dumb", "SHELL=/bin/bash", "HOME=/home/admin",
		"USER=admin", "setpriv", "--reuid=admin", "--regid=admin", "--init-groups",
		"bash", "-lc", "cd "+m.dir+` && exec script -qec "set -e; $0" /dev/null`, line)
}

func (m *machine) must(t *testing.T, line string) string {
	t.Helper()
	output, err := m.run(line)
	require.NoError(t, err, "on %s", m.address)
	return output
}

// awaitSuccess repeats a command line until it succeeds.
func (m *machine) awaitSuccess(t *testing.T, line string) {
	t.Helper()
	m.lab.await(t, m.address, func() error {
		_, err := m.run(line)
		return err
	})
}

// statusCommand matches the commands that a user repeats until they pass. Any other command must succeed at once.
var statusCommand = regexp.MustCompile(`(^|\s)chord-plugin status\b`)

// follow types the commands of a block of the manual, and returns their output.
func (m *machine) follow(t *testing.T, b block) string {
	t.Helper()
	return typeCommands(t, m.lab, m.address, b, m.run)
}

// followForItself follows a block in which 10.0.0.1 stands for the machine's address.
func (m *machine) followForItself(t *testing.T, b block) string {
	t.Helper()
	b.text = strings.ReplaceAll(b.text, "10.0.0.1", m.address)
	return m.follow(t, b)
}

func typeCommands(t *testing.T, l *lab, where string, b block, run func(line string) (string, error)) string {
	t.Helper()
	var all strings.Builder
	for _, line := range b.commands() {
		began := time.Now()
		output, err := run(line)
		if err != nil && statusCommand.MatchString(line) {
			l.await(t, "status on "+where, func() error {
				output, err = run(line)
				return err
			})
		}
		require.NoError(t, err, "%s, on %s", b.source, where)
		t.Logf("%s$ %s  # %s\n%s", where, line, time.Since(began).Round(time.Second), output)
		all.WriteString(output)
	}
	return all.String()
}

// property returns a property of a systemd unit.
func (m *machine) property(t *testing.T, unit, name string) string {
	return strings.TrimSpace(m.mustRoot(t, "", fmt.Sprintf("systemctl show --value -p %s %s", name, unit)))
}

// invocations identifies the processes of units on each machine, so that a test can tell that none has restarted.
func invocations(t *testing.T, machines []*machine, units ...string) (ids []string) {
	for _, m := range machines {
		for _, unit := range units {
			id := m.property(t, unit, "InvocationID")
			require.NotEmpty(t, id, "%s is not running on %s", unit, m.address)
			ids = append(ids, m.address+" "+unit+" "+id)
		}
	}
	return ids
}
