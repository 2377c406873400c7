//go:build stock

package stock

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/cluster"
	"github.com/chord-plugin/chord-plugin/integration/process"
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
}

func TestSignalsReachAnAgentInAContainer(t *testing.T) {
	r := startRing(t)
	m := r.Members[0]
	r.moveToContainer(m)
	first := r.processesIn(m)[0]
	logged := func(text string) {
		r.await(text, func(context.Context) error {
			log, err := os.ReadFile(m.LogFile)
			if err == nil && !strings.Contains(string(log), text) {
				return errors.New("the log lacks it")
			}
			return err
		})
	}
	r.must(syscall.Kill(first, syscall.SIGHUP))
	logged("reloaded")
	r.must(m.Stop())
	require.NoFileExists(t, filepath.Join(m.DataDir, "api.sock"), "only a clean stop removes the socket")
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
