package integration

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
	"github.com/chord-plugin/chord-plugin/plugin"
)

var serviceRounds = flag.Int("service-rounds", 1, "how often TestServiceOutsideTheCheckout injects each fault")

// TestServiceOutsideTheCheckout builds examples/service in a module of its own, and joins three copies by seeds. They
// must count through the faults of their leaders without losing or repeating an increment.
func TestServiceOutsideTheCheckout(t *testing.T) {
	s := startService(t, buildServiceOutside(t))
	faults := []struct {
		name   string
		inject func(host, plugin int)
		// endsHost is set if the test has to start the copy again.
		endsHost bool
	}{
		{"a clean stop", func(host, _ int) { s.signal(host, syscall.SIGTERM) }, true},
		{"a killed host", func(host, _ int) { s.signal(host, syscall.SIGKILL) }, true},
		{"a killed plugin", func(_, plugin int) { s.signal(plugin, syscall.SIGKILL) }, false},
		{"a killed machine", func(host, plugin int) {
			s.signal(host, syscall.SIGSTOP) // Otherwise it might restart the plugin.
			s.signal(plugin, syscall.SIGKILL)
			s.signal(host, syscall.SIGKILL)
		}, true},
	}
	gaps := map[string][]time.Duration{}
	for _, fault := range slices.Repeat(faults, *serviceRounds) {
		s.awaitWholeRing()
		before := s.awaitCounts(20)
		leader := s.copies[before.copy]
		plugins, err := process.Children(leader.Process.Pid)
		require.NoError(t, err)
		require.Len(t, plugins, 1)

		fault.inject(leader.Process.Pid, plugins[0])
		if fault.endsHost {
			_ = leader.Wait() // It may have been killed.
		}
		s.awaitCounts(20)
		gaps[fault.name] = append(gaps[fault.name], s.longestPauseSince(before.at).Round(time.Millisecond))
		if fault.endsHost {
			s.start(before.copy)
		}
	}
	for _, fault := range faults {
		t.Logf("nobody counted after %s for: %v", fault.name, slices.Sorted(slices.Values(gaps[fault.name])))
	}
	s.stopAndCheck(len(faults) * *serviceRounds)
}

// buildServiceOutside copies the example into a new module, runs its test there, and returns its binary.
func buildServiceOutside(t *testing.T) string {
	const module = "github.com/chord-plugin/chord-plugin"
	checkout, err := filepath.Abs("..")
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("../examples/service")))
	sums, err := os.ReadFile("../go.sum")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.sum"), sums, 0o600))
	for _, command := range [][]string{
		{"mod", "init", "service"},
		{"mod", "edit", "-require", module + "@v0.0.0", "-replace", module + "=" + checkout},
		{"test", "-mod=mod", "-vet=off"},
	} {
		cmd := exec.CommandContext(t.Context(), "go", command...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "go %v: %s", command, out)
	}
	required, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	require.NoError(t, err)
	require.NotRegexp(t, "pebble|memberlist|hashicorp/hcl", string(required), "a host and its tests link none of the node's dependencies")
	program := filepath.Join(dir, "service")
	require.NoError(t, testbinary.Build(t.Context(), dir, program))
	return program
}

// A service is three copies of the example.
type service struct {
	t            *testing.T
	program, dir string
	seeds        []string
	copies       [3]*exec.Cmd
	// observer is a client of the ring.
	observer *plugin.Client
	reading  sync.WaitGroup

	mu      sync.Mutex
	printed []printedCount
	log     []string
}

// A printedCount is an increment that a copy has reported.
type printedCount struct {
	count, copy int
	at          time.Time
}

func startService(t *testing.T, program string) *service {
	s := &service{t: t, program: program, dir: t.TempDir()}
	var err error
	s.seeds, err = process.FreeAddrs(len(s.copies))
	require.NoError(t, err)
	t.Cleanup(func() {
		s.stop()
		if t.Failed() {
			t.Log(strings.Join(s.log[max(len(s.log)-200, 0):], "\n"))
		}
	})
	for i := range s.copies {
		s.start(i)
	}
	s.observer, err = plugin.Open(t.Context(), plugin.Config{Path: binary, Configuration: map[string]string{"role": "client", "seeds": strings.Join(s.seeds, ",")}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.observer.Close()) })
	s.await("the interval to be set", func(ctx context.Context) error {
		_, err := s.observer.Put(ctx, "config/interval", []byte("5ms"), backend.PutOptions{})
		return err
	})
	return s
}

var countLine = regexp.MustCompile(` count: (\d+)$`)

// start starts a copy, and collects what it prints.
func (s *service) start(i int) {
	name := fmt.Sprint("copy-", i)
	cmd := exec.Command(s.program, binary, "name="+name, "data_dir="+filepath.Join(s.dir, name),
		"gossip_addr="+s.seeds[i], "seeds="+strings.Join(s.seeds, ","), "expect=3")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{"TMPDIR=" + s.dir}
	output, stderr, err := os.Pipe()
	require.NoError(s.t, err)
	cmd.Stderr = stderr
	require.NoError(s.t, cmd.Start())
	require.NoError(s.t, stderr.Close())
	s.copies[i] = cmd
	s.reading.Go(func() {
		defer output.Close()
		for lines := bufio.NewScanner(output); lines.Scan(); {
			s.record(i, lines.Text())
		}
	})
}

func (s *service) record(i int, line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	match := countLine.FindStringSubmatch(line)
	if match == nil {
		s.log = append(s.log, fmt.Sprintf("copy-%d: %s", i, line))
		return
	}
	count, _ := strconv.Atoi(match[1]) // It has only digits.
	s.printed = append(s.printed, printedCount{count: count, copy: i, at: time.Now()})
}

func (s *service) signal(pid int, signal syscall.Signal) {
	require.NoError(s.t, syscall.Kill(pid, signal))
}

func (s *service) await(what string, condition func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	require.NoError(s.t, process.Wait(ctx, what, condition))
}

// awaitWholeRing waits until every member answers, so that the next fault leaves a quorum.
func (s *service) awaitWholeRing() {
	s.t.Helper()
	s.await("all members to answer", func(ctx context.Context) error {
		page, err := s.observer.Verify(ctx, backend.VerifyQuery{})
		if err == nil && len(page.Silent) > 0 {
			return fmt.Errorf("no answer from %v", page.Silent)
		}
		return err
	})
}

// awaitCounts waits for n more increments, and returns the last.
func (s *service) awaitCounts(n int) (last printedCount) {
	s.t.Helper()
	s.mu.Lock()
	want := len(s.printed) + n
	s.mu.Unlock()
	s.await("the service to count", func(context.Context) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.printed) < want {
			return fmt.Errorf("%d of %d increments", len(s.printed), want)
		}
		last = s.printed[len(s.printed)-1]
		return nil
	})
	return last
}

func (s *service) longestPauseSince(since time.Time) (longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 1; i < len(s.printed); i++ {
		if s.printed[i].at.After(since) {
			longest = max(longest, s.printed[i].at.Sub(s.printed[i-1].at))
		}
	}
	return longest
}

// stop stops the copies that are running.
func (s *service) stop() {
	for _, cmd := range s.copies {
		if cmd != nil && cmd.ProcessState == nil {
			_ = cmd.Process.Signal(syscall.SIGTERM) // It may have exited already.
			if err := cmd.Wait(); err != nil {
				s.t.Errorf("a copy has failed: %v", err)
			}
		}
	}
	s.reading.Wait()
}

// stopAndCheck checks the increments. A lost one would be printed twice, and a repeated one would leave a gap. Each
// fault may leave one gap too, if the leader could not report its last increment.
func (s *service) stopAndCheck(faults int) {
	s.awaitWholeRing()
	last := s.awaitCounts(1)
	stored, err := backend.GetOr(s.t.Context(), s.observer, "count", nil)
	require.NoError(s.t, err)
	count, err := strconv.Atoi(string(stored))
	require.NoError(s.t, err)
	require.GreaterOrEqual(s.t, count, last.count)
	s.stop()

	var counts []int
	for _, p := range s.printed {
		if p.count <= last.count {
			counts = append(counts, p.count)
		}
	}
	slices.Sort(counts)
	require.Len(s.t, slices.Compact(slices.Clone(counts)), len(counts), "an increment was lost")
	unreported := last.count - len(counts)
	require.LessOrEqual(s.t, unreported, faults, "an increment was repeated")
	s.t.Logf("counted to %d through %d faults; %d increments were stored but not reported", last.count, faults, unreported)
}
