package backendtest

import (
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

func TestMain(m *testing.M) {
	// The randomized case fails repeatedly here, on purpose.
	for name, value := range map[string]string{"rapid.nofailfile": "true", "rapid.shrinktime": "100ms"} {
		if err := flag.Set(name, value); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m)
}

// smallLimits are large enough for the cases to reach every limit.
var smallLimits = backend.Limits{MaxKeySize: 256, MaxValueSize: 128 << 10}

// A bench provides memory backends that share a fake clock.
type bench struct{ clock memory.ManualClock }

func (b *bench) open() *memory.Store { return memory.NewWithClock(smallLimits, &b.clock) }

func (b *bench) options() Options {
	return Options{Must: backend.KnownCapabilities, Advance: b.clock.Advance}
}

func TestMemoryPasses(t *testing.T) {
	var b bench
	RunWith(t, func(*testing.T) backend.Backend { return b.open() }, b.options())
}

// The timed cases also pass on the machine's clock, which synctest fast-forwards.
func TestMemoryPassesInRealTime(t *testing.T) {
	opts := Options{Must: backend.KnownCapabilities, Patience: time.Second}
	for _, g := range groups() {
		for _, cs := range g.cases {
			if !g.timed {
				continue
			}
			t.Run(cs.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := memory.New(smallLimits)
					cs.start(t, b, nil, opts)
					require.NoError(t, b.Close())
				})
			})
		}
	}
}

// cases returns the cases of all groups.
func cases() []testCase {
	var all []testCase
	for _, g := range groups() {
		all = append(all, g.cases...)
	}
	return all
}

// Each case passes on a fresh backend through the recorder. The failures in TestFaultsAreCaught are
// therefore caused by the faults, not by the recorder.
func TestMemoryPassesRecorded(t *testing.T) {
	for _, cs := range cases() {
		var b bench
		r := record(t, cs, func() backend.Backend { return b.open() }, b.options())
		require.False(t, r.Failed(), "%s: %s", cs.name, r.log.String())
	}
}

// A fault is a way to break the contract.
type fault struct {
	name string
	// caught lists the cases that must detect the fault.
	caught []string
	// waits is set if a case runs into a timeout, so the test needs synctest's fake time.
	waits bool
	// breaks makes h, which wraps a memory backend, violate the contract.
	breaks func(h *hooks)
}

func faults() []fault {
	return slices.Concat(keyFaults, conditionFaults, popFaults, listFaults, shutdownFaults, txnFaults, txFaults, watchFaults, sessionFaults, lockFaults, fenceFaults, expireFaults, changesFaults)
}

func TestFaultsAreCaught(t *testing.T) {
	// Some faults show only when two goroutines race between the two halves of a change, which may not
	// happen in a given run.
	const tries = 20
	byName := map[string]testCase{}
	for _, cs := range cases() {
		byName[cs.name] = cs
	}
	for _, f := range faults() {
		test := func(t *testing.T) {
			for _, name := range f.caught {
				cs, ok := byName[name]
				require.True(t, ok, "there is no case %q", name)
				var r *recorder
				for try := 0; try < tries && (r == nil || !r.Failed()); try++ {
					var b bench
					r = record(t, cs, func() backend.Backend {
						h := &hooks{Backend: b.open()}
						f.breaks(h)
						return h
					}, b.options())
				}
				require.True(t, r.Failed(), "case %q does not detect the fault", name)
				t.Logf("case %q detects the fault:\n%s", name, r.log.String())
			}
		}
		t.Run(f.name, func(t *testing.T) {
			require.NotEmpty(t, f.caught)
			if f.waits {
				synctest.Test(t, test)
				return
			}
			test(t)
		})
	}
}

// A case that detects none of the faults may be unable to fail at all.
func TestEveryCaseCatchesSomething(t *testing.T) {
	idle := map[string]bool{}
	for _, cs := range cases() {
		require.False(t, idle[cs.name], "two cases are called %q", cs.name)
		idle[cs.name] = true
	}
	for _, f := range faults() {
		for _, name := range f.caught {
			delete(idle, name)
		}
	}
	require.Empty(t, slices.Sorted(maps.Keys(idle)))
}

// record runs a case on a fresh backend and records whether it fails.
func record(t testing.TB, cs testCase, open func() backend.Backend, opts Options) *recorder {
	r := &recorder{TB: t}
	done := make(chan struct{})
	go func() { // FailNow exits this goroutine.
		defer close(done)
		cs.start(r, open(), open, opts)
	}()
	<-done
	return r
}

// A recorder is a testing.TB that records failures instead of reporting them.
type recorder struct {
	testing.TB
	mu     sync.Mutex
	failed bool
	log    strings.Builder
}

func (r *recorder) Failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed
}

func (r *recorder) Fail() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = true
}

func (r *recorder) FailNow() { r.Fail(); runtime.Goexit() }

func (r *recorder) Log(args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintln(&r.log, args...)
}

func (r *recorder) Logf(format string, args ...any)   { r.Log(fmt.Sprintf(format, args...)) }
func (r *recorder) Error(args ...any)                 { r.Log(args...); r.Fail() }
func (r *recorder) Errorf(format string, args ...any) { r.Logf(format, args...); r.Fail() }
func (r *recorder) Fatal(args ...any)                 { r.Log(args...); r.FailNow() }
func (r *recorder) Fatalf(format string, args ...any) { r.Logf(format, args...); r.FailNow() }

// A weak backend reports fewer capabilities than it has methods for.
type weak struct {
	Backend
	can backend.Capability
}

func (w weak) Capabilities() backend.Capability { return w.can }

func TestOptionsRequire(t *testing.T) {
	var b bench
	const most = backend.KnownCapabilities &^ backend.CanFence
	passes := func(can backend.Capability, opts Options) bool {
		r := &recorder{TB: t}
		done := make(chan struct{})
		go func() { // FailNow exits this goroutine.
			defer close(done)
			opts.require(r, weak{b.open(), can})
		}()
		<-done
		return !r.Failed()
	}
	require.True(t, passes(0, Options{}))
	require.True(t, passes(most, Options{Must: most, Patience: 1}))
	require.True(t, passes(most, Options{Must: backend.CanTransact | backend.CanWatch}))
	require.False(t, passes(most, Options{Must: backend.CanFence}), "a missing capability")
	require.False(t, passes(most, Options{Must: backend.CanLock}), "no time for locks")
	require.False(t, passes(most, Options{Must: backend.CanExpire}), "no time for expiry")
}

// The cases for a capability run exactly if the backend has it, except that timed cases also need a source
// of time.
func TestOptionsAllow(t *testing.T) {
	var b bench
	count := func(can backend.Capability, opts Options) (n int) {
		for _, g := range groups() {
			if opts.allow(weak{b.open(), can}, g) {
				n += len(g.cases)
			}
		}
		return n
	}
	require.Equal(t, len(groups()[0].cases), count(0, Options{Patience: 1}))
	require.Equal(t, len(cases()), count(backend.KnownCapabilities, Options{Patience: 1}))
	require.Equal(t, len(cases()), count(backend.KnownCapabilities, b.options()))
	timed := len(sessionTimeCases) + len(lockVerbTimeCases) + len(lockTimeCases) + len(expireTimeCases) + len(changesExpireCases)
	require.Equal(t, len(cases())-timed, count(backend.KnownCapabilities, Options{}))
	require.Equal(t, len(groups()[0].cases)+len(watchCases), count(backend.CanWatch, Options{}))
}
