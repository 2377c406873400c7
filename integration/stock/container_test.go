//go:build stock

package stock

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// In a container, the agent is started as process 1, which the kernel does not kill for its own timer.
func TestHungAgentInAContainer(t *testing.T) {
	r := startRing(t)
	for _, m := range r.Members {
		r.moveToContainer(m)
	}
	f := r.startFleet(r.members())
	old := f.active()
	agent := r.Members[f.index(old)]
	token := f.ok(old, http.MethodPost, "auth/token/create", object{"ttl": "1h"}).String("auth", "client_token")
	require.True(t, f.honors(old, token), "this puts the token in the server's cache")
	awaitRenewals()

	processes := r.processesIn(agent)
	f.failOver(old, func() { f.must(process.Freeze(processes[len(processes)-1])) })
	f.ok(f.active(old), http.MethodPost, "auth/token/revoke", object{"token": token})
	require.False(t, f.honors(old, token), "the successor has revoked the token")
	f.restartKilledAgent(old)
	r.awaitLogged(agent, "killed by SIGKILL")
}

func TestSignalsReachAnAgentInAContainer(t *testing.T) {
	r := startRing(t)
	m := r.Members[0]
	r.moveToContainer(m)
	r.must(syscall.Kill(r.processesIn(m)[0], syscall.SIGHUP))
	r.awaitLogged(m, "reloaded")
	r.must(m.Stop())
	require.NoFileExists(t, filepath.Join(m.DataDir, "api.sock"), "only a clean stop removes the socket")
}

const pipedConfig = `name = "piped"`

// startProcess1 starts an agent with a socket as process 1, and pipes input to it. It returns both processes in that
// namespace once the agent serves under the name "piped".
func startProcess1(t *testing.T, input string, flags ...string) (cmd *exec.Cmd, parent, child int) {
	dir := t.TempDir()
	cmd = exec.CommandContext(t.Context(), "unshare", "--map-current-user", "--pid", "--kill-child", agentBinary, "agent",
		"-gossip-addr", "127.0.0.1:0", "-mesh-addr", "127.0.0.1:0", "-http-addr", "127.0.0.1:0",
		"-data-dir", filepath.Join(dir, "data"), "-postgres-socket", filepath.Join(dir, ".s.PGSQL.5432"))
	cmd.Args = append(cmd.Args, flags...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), t.Output()
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	banner := bufio.NewScanner(stdout)
	banner.Scan() // The first line has the version.
	require.True(t, banner.Scan(), "the agent has exited")
	require.Equal(t, []string{"name", "piped"}, strings.Fields(banner.Text()))
	parents, err := process.Children(cmd.Process.Pid)
	require.NoError(t, err)
	children, err := process.Children(parents[0])
	require.NoError(t, err)
	return cmd, parents[0], children[0]
}

// systemd stops a container by sending SIGTERM to each of its processes.
func TestSignalToAllProcessesStopsAContainerCleanly(t *testing.T) {
	cmd, parent, child := startProcess1(t, pipedConfig, "-config", "-")
	require.NoError(t, syscall.Kill(parent, syscall.SIGTERM))
	for syscall.Kill(child, syscall.SIGTERM) == nil { // The second signal may come at any moment of the stop.
		runtime.Gosched()
	}
	require.NoError(t, cmd.Wait())
}

func TestProcess1TakesItsConfigurationFromAPipe(t *testing.T) {
	cmd, parent, _ := startProcess1(t, pipedConfig, "-config", "/dev/stdin")
	require.NoError(t, syscall.Kill(parent, syscall.SIGTERM))
	require.NoError(t, cmd.Wait())
}

func TestProcess1TakesItsTLSKeyFromAPipe(t *testing.T) {
	dir := t.TempDir()
	for _, args := range [][]string{{"tls", "ca"}, {"tls", "cert", "piped", "127.0.0.1"}} {
		create := exec.CommandContext(t.Context(), agentBinary, args...)
		create.Dir = dir
		output, err := create.CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	key, err := os.ReadFile(filepath.Join(dir, "piped-key.pem"))
	require.NoError(t, err)
	cmd, parent, _ := startProcess1(t, string(key), "-name", "piped", "-tls-key", "/dev/stdin",
		"-tls-ca", filepath.Join(dir, "chord-ca.pem"), "-tls-cert", filepath.Join(dir, "piped.pem"))
	require.NoError(t, syscall.Kill(parent, syscall.SIGTERM))
	require.NoError(t, cmd.Wait())
}

func (r *ring) awaitLogged(m *cluster.Member, text string) {
	r.await(text, func(context.Context) error {
		log, err := os.ReadFile(m.LogFile)
		if err == nil && !strings.Contains(string(log), text) {
			return errors.New("the log lacks it")
		}
		return err
	})
}

// containerScript acts as a container engine: it passes SIGTERM to process 1, and returns its exit code.
const containerScript = `#!/bin/sh
unshare --map-current-user --pid --kill-child '%s' "$@" &
trap 'kill $(cat /proc/$!/task/$!/children); wait $!; exit $?' TERM
wait $!
`

// moveToContainer restarts a member as process 1 of a PID namespace.
func (r *ring) moveToContainer(m *cluster.Member) {
	r.must(m.Stop())
	m.Binary = filepath.Join(r.dir, m.Name+"-container")
	script := fmt.Sprintf(containerScript, agentBinary)
	r.must(os.WriteFile(m.Binary, []byte(script), 0o700))
	r.must(m.Restart(r.ctx))
	r.must(r.WaitAlive(r.ctx))
}

// processesIn returns the processes in a member's container, beginning with process 1.
func (r *ring) processesIn(m *cluster.Member) (pids []int) {
	for parent := m.PID(); ; {
		children, err := process.Children(parent)
		r.must(err)
		if len(children) == 0 {
			return pids[1:] // The first is unshare.
		}
		parent = children[0]
		pids = append(pids, parent)
	}
}
