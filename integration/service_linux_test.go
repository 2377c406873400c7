package integration

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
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

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
	"github.com/chord-plugin/chord-plugin/plugin"
)

var serviceRounds = flag.Int("service-rounds", 1, "how often TestServiceOutsideTheCheckout injects each fault")

// serviceSecret secures the example's rings.
const serviceSecret = "u1SdFRNFmM9kj/HDsw+LDW2+hgeuL9KwPYULN5OD7mk="

// TestServiceOutsideTheCheckout builds examples/service in a module of its own, and runs it as a single binary.
func TestServiceOutsideTheCheckout(t *testing.T) {
	program := buildServiceOutside(t)
	t.Run("faults", func(t *testing.T) { tickThroughFaults(t, program) })
	t.Run("restore", func(t *testing.T) { restoreUnderRunningCopies(t, program) })
	t.Run("scratch", func(t *testing.T) { runInScratchImage(t, program) })
}

// tickThroughFaults requires three copies to count through the faults of their leaders without losing or repeating an
// increment.
func tickThroughFaults(t *testing.T, program string) {
	s := startService(t, program)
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
		before := s.awaitTicks(20)
		leader := s.copies[before.copy]
		plugins, err := process.Children(leader.Process.Pid)
		require.NoError(t, err)
		require.Len(t, plugins, 1)

		fault.inject(leader.Process.Pid, plugins[0])
		if fault.endsHost {
			_ = leader.Wait() // It may have been killed.
		}
		s.awaitTicks(20)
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
	t.Setenv("CGO_ENABLED", "0")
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
	program := filepath.Join(dir, "service")
	require.NoError(t, testbinary.Build(t.Context(), dir, program))
	return program
}

// A service is three copies of the example.
type service struct {
	t                *testing.T
	program, dir     string
	seeds, httpAddrs []string
	copies           [3]*exec.Cmd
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
	addrs, err := process.FreeAddrs(2 * len(s.copies))
	require.NoError(t, err)
	s.seeds, s.httpAddrs = addrs[:len(s.copies)], addrs[len(s.copies):]
	t.Cleanup(func() {
		s.stop()
		if t.Failed() {
			t.Log(strings.Join(s.log[max(len(s.log)-200, 0):], "\n"))
		}
	})
	for i := range s.copies {
		s.start(i)
	}
	s.observer, err = plugin.Open(t.Context(), plugin.Config{Path: binary, Seeds: s.seeds, Secret: serviceSecret, Configuration: map[string]string{"role": "client"}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.observer.Close()) })
	s.await("the interval to be set", func(ctx context.Context) error {
		_, err := s.observer.Put(ctx, "config/interval", []byte("5ms"), backend.PutOptions{})
		return err
	})
	return s
}

var countLine = regexp.MustCompile(` tick: (\d+)$`)

// start starts a copy, and collects what it prints.
func (s *service) start(i int) {
	cmd := exec.Command(s.program)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{"TMPDIR=" + s.dir, "DATA_DIR=" + s.dataDir(i), "RING_SEEDS=" + strings.Join(s.seeds, ","), "RING_SECRET=" + serviceSecret,
		fmt.Sprint("RING_NAME=copy-", i), "RING_ADDR=" + s.seeds[i], "HTTP_ADDR=" + s.httpAddrs[i]}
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

func (s *service) dataDir(i int) string { return filepath.Join(s.dir, fmt.Sprint(i)) }

// command runs a command of chord-plugin in the service's binary, beside a copy.
func (s *service) command(i int, name string, args ...string) {
	s.t.Helper()
	args = slices.Concat([]string{"chord-plugin"}, strings.Fields(name), []string{"-data-dir", s.dataDir(i)}, args)
	out, err := exec.CommandContext(s.t.Context(), s.program, args...).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
}

// request returns the line with which a copy answers.
func (s *service) request(ctx context.Context, method string, i int, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.httpAddrs[i]+path, nil)
	require.NoError(s.t, err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", resp.Status, body)
	}
	return strings.TrimSpace(string(body)), err
}

func (s *service) requireAnswer(method string, i int, path, want string) {
	s.t.Helper()
	line, err := s.request(s.t.Context(), method, i, path)
	require.NoError(s.t, err)
	require.Equal(s.t, want, line)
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
		page, err := s.observer.Verify(ctx, ringadmin.VerifyQuery{})
		if err == nil && len(page.Silent) > 0 {
			return fmt.Errorf("no answer from %v", page.Silent)
		}
		return err
	})
}

// awaitTicks waits for n more increments, and returns the last.
func (s *service) awaitTicks(n int) (last printedCount) {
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

// stop stops the copies that are running, all at once. One at a time, the second would take the quorum from the third.
func (s *service) stop() {
	var stopping sync.WaitGroup
	for _, cmd := range s.copies {
		if cmd != nil && cmd.ProcessState == nil {
			_ = cmd.Process.Signal(syscall.SIGTERM) // It may have exited already.
			stopping.Go(func() { assert.NoError(s.t, cmd.Wait(), "a copy has failed") })
		}
	}
	stopping.Wait()
	s.reading.Wait()
}

// stopAndCheck checks the increments. A lost one would be printed twice, and a repeated one would leave a gap. Each
// fault may leave one gap too, if the leader could not report its last increment.
func (s *service) stopAndCheck(faults int) {
	s.awaitWholeRing()
	last := s.awaitTicks(1)
	stored, err := backend.GetOr(s.t.Context(), s.observer, "ticks", nil)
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
