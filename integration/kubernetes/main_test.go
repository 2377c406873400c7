//go:build kubernetes

package kubernetes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

const (
	chart     = "../../cmd/chord-plugin/package/chart"
	manifests = "../../cmd/chord-plugin/package/kubernetes/"

	pollInterval = 400 * time.Millisecond
	stepTimeout  = 3 * time.Minute

	agentVariable    = "ISOLATED_AGENT"
	releasedVariable = "ISOLATED_RELEASED_AGENT"
	exampleVariable  = "ISOLATED_EXAMPLE"

	// A pod with the image releasedImage runs releasedBinary, and one with exampleImage runs exampleBinary.
	releasedImage = "released"
	exampleImage  = "REGISTRY/service:VERSION"
)

var agentBinary, releasedBinary, exampleBinary = os.Getenv(agentVariable), os.Getenv(releasedVariable), os.Getenv(exampleVariable)

func TestMain(m *testing.M) {
	if agentBinary != "" {
		m.Run()
	} else if err := runIsolated(); err != nil {
		fmt.Fprintln(os.Stderr, "run the tests in user and network namespaces:", err)
		os.Exit(1)
	}
}

// runIsolated runs the tests again without a network or a home, so that they cannot reach the user's cluster.
func runIsolated() error {
	home, err := os.MkdirTemp("", "kubernetes")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	agent, err := testbinary.BuildAgent(context.Background(), home)
	if err != nil {
		return err
	}
	released, err := buildReleased(agent)
	if err != nil {
		return err
	}
	example := filepath.Join(home, "service")
	err = testbinary.Build(context.Background(), "", example, "../../examples/service")
	if err != nil {
		return err
	}
	cmd := exec.Command("unshare", append([]string{"--map-root-user", "--net"}, os.Args...)...)
	cmd.Env = append(process.MinimalEnv(home), agentVariable+"="+agent, releasedVariable+"="+released, exampleVariable+"="+example)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}

// buildReleased returns the agent of 0.7.0, or fallback if the Git history lacks that release.
func buildReleased(fallback string) (string, error) {
	const root, target = "../..", "bin/released/0.7.0"
	if out, err := exec.Command("make", "-C", root, target).CombinedOutput(); err != nil {
		return "", fmt.Errorf("make %s: %w\n%s", target, err, out)
	}
	if _, err := os.Stat(filepath.Join(root, target)); err != nil {
		fmt.Println("the Git history lacks 0.7.0, so its chart runs the current agent")
		return fallback, nil
	}
	return filepath.Abs(filepath.Join(root, target))
}

// try runs a program, and returns its standard output. The error includes its standard error.
func try(dir string, args ...string) (string, error) { return tryWithInput("", dir, args...) }

func tryWithInput(input, dir string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stdin, cmd.Stderr = dir, strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(out), err
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	return runIn(t, "", args...)
}

func runIn(t *testing.T, dir string, args ...string) string {
	t.Helper()
	out, err := try(dir, args...)
	require.NoError(t, err, args)
	return out
}

func await(t *testing.T, what string, condition func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	require.NoError(t, process.WaitEvery(ctx, pollInterval, what, condition))
}
