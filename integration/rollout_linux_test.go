package integration

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	resizes  = flag.Int("resizes", 1, "how often TestRollouts changes the number of copies, each time after two rollouts")
	interval = flag.Duration("interval", 0, "the time from one step of TestRollouts to the next, which it fills with kills and partitions")
)

// serviceEnv names the example's binary to the run of TestRollouts that is inside the namespaces.
const serviceEnv = "INTEGRATION_SERVICE"

// A rolloutPolicy says how an orchestrator replaces a copy.
type rolloutPolicy struct {
	name string
	// surge starts the new copy first. kill ends the old one without a chance to close.
	surge, kill bool
}

var (
	rolloutPolicies = []rolloutPolicy{
		{"start, then close", true, false},
		{"kill, then start", false, true},
		{"close, then start", false, false},
		{"start, then kill", true, true},
	}
	deploymentSizes = []int{3, 9, 5, 3, 7, 6, 3, 8, 9, 3}
)

// TestRollouts runs examples/service as an orchestrator would: one binary, with one DNS name and one secret. Every copy has
// a new name, address and volume, and the orchestrator knows only its readiness route. Clients count, and write and delete
// keys, all the while. No write may be lost or repeated, and no increment may wait longer than five seconds. With -interval,
// the copies' memory, disks and records must also level off. The logs stay in bin/rollouts.
func TestRollouts(t *testing.T) {
	program := os.Getenv(serviceEnv)
	if program == "" {
		runInNamespaces(t, buildServiceOutside(t))
		return
	}
	d := newDeployment(t, program)
	d.start(4)
	clients := startCounting(d)
	defer clients.stop()
	keys := startKeyLoad(d)
	step := func(name string, do func()) {
		began := time.Now()
		clients.enter(name)
		do()
		t.Logf("%s %s: %v", began.Format(time.TimeOnly), name, time.Since(began).Round(100*time.Millisecond))
		clients.awaitProgress(t)
	}
	faults := newFaults(d, step)
	var footprints []footprint
	deploy := func(name string, do func()) {
		next := time.Now().Add(*interval)
		step(name, do)
		if *interval > 0 {
			faults.injectUntil(next)
			footprints = append(footprints, d.measure())
		}
	}
	for round := range *resizes {
		for rollout := 2 * round; rollout < 2*round+2; rollout++ {
			policy := rolloutPolicies[rollout%len(rolloutPolicies)]
			deploy(fmt.Sprintf("rollout %d of %d copies (%s)", rollout+1, len(d.serving()), policy.name), func() { d.rollOut(policy) })
		}
		size := deploymentSizes[round%len(deploymentSizes)]
		deploy(fmt.Sprintf("from %d copies to %d", len(d.serving()), size), func() { d.resize(size) })
	}
	clients.check(t)
	checkKeyLoad(t, keys)
	if *interval > 0 {
		requireLevel(t, footprints)
	}
}

// runInNamespaces runs the test again, on a network of its own that has no route to any other.
func runInNamespaces(t *testing.T, program string) {
	self, err := filepath.Abs(os.Args[0])
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--net", "--mount",
		self, "-test.v", "-test.run=^TestRollouts$", fmt.Sprint("-resizes=", *resizes), fmt.Sprint("-interval=", *interval))
	cmd.Env = append(os.Environ(), serviceEnv+"="+program, "INTEGRATION_BINARY="+binary, "PATH="+os.Getenv("PATH")+":/usr/sbin")
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, cmd.Run())
}

// rollOut replaces all copies, one at a time.
func (d *deployment) rollOut(policy rolloutPolicy) {
	stop := d.close
	if policy.kill {
		stop = d.kill
	}
	for _, old := range d.serving() {
		if policy.surge {
			d.start(1)
		}
		require.NoError(d.t, stop(old))
		if !policy.surge {
			d.start(1)
		}
	}
}

// resize starts or closes the difference all at once. It closes the oldest copies.
func (d *deployment) resize(size int) {
	running := d.serving()
	if size >= len(running) {
		d.start(size - len(running))
		return
	}
	errs := make([]error, len(running)-size)
	var closing sync.WaitGroup
	for i := range errs {
		closing.Go(func() { errs[i] = d.close(running[i]) })
	}
	closing.Wait()
	require.Empty(d.t, slices.DeleteFunc(errs, func(err error) bool { return err == nil }))
}
