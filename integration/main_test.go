package integration

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// seed determines the clients' random choices. Tests log it.
const seed = 20250101

// testTimeout limits one test.
const testTimeout = 60 * time.Second

// binary is the chord-plugin binary under test.
var binary string

func TestMain(m *testing.M) {
	for variable, be := range map[string]func(string) error{holderEnv: runHolder, hostEnv: runHost} {
		if what := os.Getenv(variable); what != "" {
			if err := be(what); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			return
		}
	}
	os.Exit(run(m))
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "chord-integration-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if binary = os.Getenv("INTEGRATION_BINARY"); binary == "" {
		if binary, err = testbinary.BuildAgent(context.Background(), dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	code := m.Run()
	if err := goleak.Find(); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}

// ring is a running cluster under test.
type ring struct {
	*cluster.Cluster
	t   *testing.T
	ctx context.Context
}

// startRing bootstraps a ring, by default of five members, and stops it when the test ends. If the test
// fails, it logs the last lines of each member's log.
func startRing(t *testing.T, configure ...func(*cluster.Config)) *ring {
	t.Helper()
	cfg := cluster.Config{Binary: binary, Dir: t.TempDir(), Members: 5}
	for _, f := range configure {
		f(&cfg)
	}
	c, err := cluster.New(cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(func() {
		cancel()
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			for _, m := range c.Members {
				t.Logf("last lines of the log of %s:\n%s", m.Name, m.Tail(40))
			}
		}
	})
	start := time.Now()
	require.NoError(t, c.Start(ctx))
	t.Logf("%d members serving after %d ms", len(c.Founders()), time.Since(start).Milliseconds())
	return &ring{Cluster: c, t: t, ctx: ctx}
}

// must fails the test on an error.
func (r *ring) must(err error) {
	r.t.Helper()
	require.NoError(r.t, err)
}

// targets returns the members' HTTP APIs as targets.
func (r *ring) targets(members ...*cluster.Member) []crew.Target {
	r.t.Helper()
	if len(members) == 0 {
		members = r.Members
	}
	var targets []crew.Target
	for _, m := range members {
		c, err := m.Client()
		r.must(err)
		targets = append(targets, crew.Target{Name: m.Name, Backend: c})
	}
	return targets
}

// startLoad starts the single-key workload at all initial members.
func (r *ring) startLoad() *load.Load {
	r.t.Helper()
	r.t.Logf("seed %d", seed)
	l := load.Start(load.Config{Seed: seed}, r.targets(r.Founders()...)...)
	r.t.Cleanup(func() { l.Stop() })
	l.Run(time.Second)
	return l
}

// check waits for all members, reads all keys back and checks the history.
func (r *ring) check(report *load.Report) {
	r.t.Helper()
	r.must(r.WaitAlive(r.ctx))
	r.t.Log(report)
	r.checkAt(report, r.Members)
}

// checkAt is like check, but uses only the given members, which must be serving.
func (r *ring) checkAt(report *load.Report, members []*cluster.Member) {
	r.t.Helper()
	require.NotEmpty(r.t, report.Lists, "no listing succeeded")
	r.must(report.Judge(r.ctx, r.targets(members...)...))
	r.t.Logf("lost: 0 of %d acknowledged keys", report.Acknowledged())
}

// wroteDuring reports whether a write at a target both began and succeeded between from and to.
func wroteDuring(report *load.Report, target string, from, to time.Duration) bool {
	return slices.ContainsFunc(report.Operations, func(o judge.Operation) bool {
		return o.Member == target && o.Kind != judge.Get && o.Outcome == judge.Done && o.Call >= from && o.Return <= to
	})
}

// requireWrites checks that each of the given members served writes during a fault. It only logs the longest
// gap between them, which depends on the machine; package chord bounds it in virtual time.
func (r *ring) requireWrites(report *load.Report, from, to time.Duration, members ...*cluster.Member) {
	r.t.Helper()
	var names []string
	for _, m := range members {
		gap := report.Gap(m.Name, from, to)
		names = append(names, m.Name)
		r.t.Logf("longest gap between writes: %v, starting %v after the fault; %d writes", gap, (gap.Begin - from).Round(time.Millisecond), report.Writes(m.Name, from, to))
		if !wroteDuring(report, m.Name, from, to) {
			r.t.Errorf("no write succeeded at %s during the fault", m.Name)
		}
	}
	slowest := report.Slowest(names...)
	r.t.Logf("slowest operation at these members: %s in %d ms; slowest list: %d ms", slowest.Kind, (slowest.Return - slowest.Call).Milliseconds(), report.SlowestList(names...).Milliseconds())
}
