//go:build stock

package stock

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// patience bounds each wait, and testTimeout a whole test. They only end a hang.
	patience    = 2 * time.Minute
	testTimeout = 8 * time.Minute
	// pollInterval is long because each look at an agent starts a process.
	pollInterval = 250 * time.Millisecond
)

// profile is that of production. On a busy machine, the default for loopback would declare live members dead.
var profile = []string{"-profile", "lan"}

// noise matches the log lines that would crowd out the cause of a failure.
var noise = regexp.MustCompile(`memberlist|forward(ed RPC)? request|successfully (mounted|setup)`)

// A ring is three running members with a socket each.
type ring struct {
	*testing.T
	*cluster.Cluster
	ctx context.Context
	dir string
	// server is the binary of the fleets that are prepared from now on.
	server string
}

// An agent is what a test knows of a member or a client node.
type agent struct{ name, httpAddr, socketDir string }

// startRing makes the test parallel, since all of them mostly wait. args are passed to each member.
func startRing(t *testing.T, args ...string) *ring {
	t.Parallel()
	return startAnotherRing(t, args...)
}

// startAnotherRing is startRing for a test that already runs in parallel.
func startAnotherRing(t *testing.T, args ...string) *ring {
	dir, err := os.MkdirTemp("", "stock-") // The name of t.TempDir can be too long for a socket.
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)

	r := &ring{T: t, ctx: ctx, dir: dir, server: serverBinary}
	args = append(args, profile...)
	r.Cluster, err = socketring.New(cluster.Config{
		Binary: agentBinary, Dir: dir, Members: 3, Args: args, Patience: patience,
	})
	r.must(err)
	t.Cleanup(func() { r.must(r.Close()) })
	for _, m := range r.Members {
		r.showOnFailure(m.LogFile)
	}
	r.must(r.Start(ctx))
	return r
}

func (r *ring) must(err error) {
	r.Helper()
	require.NoError(r, err)
}

// showOnFailure logs the end of a file if the test fails.
func (r *ring) showOnFailure(path string) {
	r.Cleanup(func() {
		if !r.Failed() {
			return
		}
		text, _ := os.ReadFile(path) // The process may never have started.
		lines := slices.DeleteFunc(strings.Split(string(text), "\n"), noise.MatchString)
		r.Logf("last lines of %s:\n%s", filepath.Base(path), strings.Join(lines[max(0, len(lines)-40):], "\n"))
	})
}

func (r *ring) await(what string, condition func(context.Context) error) {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, patience)
	defer cancel()
	r.must(process.WaitEvery(ctx, pollInterval, what, condition))
}

// members returns the agents of the members.
func (r *ring) members() (agents []agent) {
	for _, m := range r.Members {
		agents = append(agents, agent{m.Name, m.HTTPAddr, socketring.Dir(m)})
	}
	return agents
}

// startClient starts a client node with a socket, and waits until it is serving.
func (r *ring) startClient(name string, args ...string) (agent, *process.Process) {
	addrs, err := process.FreeAddrs(3)
	r.must(err)
	a := agent{name, addrs[0], filepath.Join(r.dir, name+".run")}
	args = append([]string{
		"agent", "-name", name, "-role", "client", "-http-addr", a.httpAddr, "-gossip-addr", addrs[1],
		"-mesh-addr", addrs[2], "-seeds", strings.Join(r.Seeds(), ","),
	}, slices.Concat(args, profile)...)
	log := filepath.Join(r.dir, name+".log")
	p, err := process.Start(process.Config{
		Path: agentBinary, Args: append(args, socketring.Args(a.socketDir)...), Env: process.MinimalEnv(r.dir), LogFile: log,
	})
	r.must(err)
	r.Cleanup(func() { r.must(p.Kill()) })
	r.showOnFailure(log)
	r.awaitStatus(a, `(?m)^state +serving`)
	return a, p
}

// run runs a command to its end, and returns its output.
func (r *ring) run(path string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(r.ctx, patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = process.MinimalEnv(r.dir)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// command runs a command of chord-plugin at the first member.
func (r *ring) command(args ...string) {
	r.Helper()
	out, err := r.run(agentBinary, append(args, "-http-addr", r.Members[0].HTTPAddr)...)
	require.NoError(r, err, out)
}

// status returns the output of chord-plugin status, which exits with an error if there is a problem.
func (r *ring) status(a agent) string {
	out, _ := r.run(agentBinary, "status", "-http-addr", a.httpAddr)
	return out
}

// awaitStatus waits until the output of chord-plugin status matches all patterns.
func (r *ring) awaitStatus(a agent, patterns ...string) {
	r.Helper()
	r.await("the status of "+a.name, func(context.Context) error {
		out := r.status(a)
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(out) {
				return fmt.Errorf("no match for %s in:\n%s", pattern, out)
			}
		}
		return nil
	})
}

// problemsOf returns the problems in an agent's status.
func (r *ring) problemsOf(m *cluster.Member) string {
	status, err := m.Status(r.ctx)
	r.must(err)
	if status.Problems == nil {
		return ""
	}
	return strings.Join(*status.Problems, "\n")
}
