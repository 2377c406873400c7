package plugintest_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/plugintest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	// soon bounds a call that must succeed, and never one that must not.
	soon  = time.Minute
	never = 500 * time.Millisecond
)

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// put stores a value, and waits out the errors of a member that has just started.
func put(t *testing.T, b backend.Backend, value string) {
	t.Helper()
	_, err := backend.Modify(within(t, soon), b, "k", backend.PutOptions{}, func(*backend.Entry) ([]byte, error) { return []byte(value), nil })
	require.NoError(t, err)
}

func requireValue(t *testing.T, b backend.Backend, want string) {
	t.Helper()
	value, err := backend.GetOr(within(t, soon), b, "k", nil)
	require.NoError(t, err)
	require.Equal(t, want, string(value))
}

func requireUnavailable(t *testing.T, b backend.Backend) {
	t.Helper()
	_, err := b.Get(within(t, never), "k", backend.GetOptions{})
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestKillAndRestart(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{})
	client := ring.Client(0)
	put(t, client, "first")
	lock, err := client.Lock(within(t, soon), backend.LockOptions{Key: "lock", Own: backend.SessionOptions{TTL: time.Hour, LockDelay: backend.NoLockDelay}})
	require.NoError(t, err)

	ring.Kill(0)
	ring.Kill(0)
	require.Error(t, lock.(backend.LossReporter).Err())
	require.ErrorIs(t, syscall.Kill(client.PID(), 0), syscall.ESRCH)
	requireUnavailable(t, client)
	put(t, ring.Client(1), "second")

	ring.Restart(0)
	requireValue(t, client, "second")
	_, err = ring.Client(1).Lock(within(t, soon), backend.LockOptions{Key: "lock"})
	require.NoError(t, err, "the restarted plugin ends the session of the lost lock")

	for i := range 3 {
		ring.Kill(i)
	}
	for i := range 3 {
		ring.Restart(i)
	}
	requireValue(t, client, "second")
}

func TestIsolate(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{})
	put(t, ring.Client(0), "first")

	heal := ring.Isolate(0)
	requireUnavailable(t, ring.Client(0))
	put(t, ring.Client(1), "second")
	ring.Restart(0)
	requireUnavailable(t, ring.Client(0))

	healOther := ring.Isolate(1)
	for i := range 3 {
		requireUnavailable(t, ring.Client(i))
	}
	heal()
	heal()
	requireValue(t, ring.Client(0), "second")
	requireUnavailable(t, ring.Client(1))
	healOther()
	requireValue(t, ring.Client(1), "second")
}

// A recorder stands in for a test that is expected to fail.
type recorder struct {
	testing.TB
	cleanups []func()
	deadline time.Time

	mu     sync.Mutex
	failed bool
	output strings.Builder
}

// fatal is the panic with which a recorder ends its test.
type fatal struct{}

func (r *recorder) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *recorder) Deadline() (time.Time, bool) { return r.deadline, !r.deadline.IsZero() }

func (r *recorder) Logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(&r.output, format+"\n", args...)
}

func (r *recorder) Errorf(format string, args ...any) {
	r.Logf(format, args...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = true
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	panic(fatal{})
}

func (r *recorder) Failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed
}

// record runs a test and its cleanups, and returns what it has printed.
func record(t *testing.T, test func(testing.TB)) string {
	r := &recorder{TB: t}
	func() {
		defer func() {
			if p := recover(); p != nil && p != (fatal{}) {
				panic(p)
			}
		}()
		test(r)
	}()
	for _, cleanup := range slices.Backward(r.cleanups) {
		cleanup()
	}
	return r.output.String()
}

func TestLogIsPrintedOnlyAfterAFailure(t *testing.T) {
	t.Parallel()
	require.Empty(t, record(t, func(t testing.TB) { plugintest.Start(t, plugintest.Config{Members: 1}) }))

	output := record(t, func(t testing.TB) {
		plugintest.Start(t, plugintest.Config{Members: 2}).Kill(1)
		t.Errorf("something is wrong")
	})
	// A member is ready before it logs that, so the kill can prevent that line. It has connected well before.
	require.Regexp(t, `(?s)member-1\S*: connected.*plugintest: kill member-1`, output)
	require.Regexp(t, `member-0\S*: connected`, output)
}

func TestUnexpectedExitFailsTheTest(t *testing.T) {
	t.Parallel()
	output := record(t, func(tb testing.TB) {
		client := plugintest.Start(tb, plugintest.Config{Members: 1}).Client(0)
		require.NoError(t, syscall.Kill(client.PID(), syscall.SIGKILL))
		requireValue(t, client, "")
	})
	require.Contains(t, output, "member-0 has exited")
	require.Contains(t, output, "signal: killed")
}

func TestHangingTestGetsItsLog(t *testing.T) {
	t.Parallel()
	output := record(t, func(tb testing.TB) {
		tb.(*recorder).deadline = time.Now()
		client := plugintest.Start(tb, plugintest.Config{Members: 1}).Client(0)
		for _, err := range backend.Follow(t.Context(), client, "never/") {
			if err != nil {
				tb.Fatalf("%v", err)
			}
		}
	})
	require.Regexp(t, `(?s)about to time out.*closed.*the end of the ring's log`, output)
}

// A member that would wait for a leave without a quorum does not hold up the end of the test.
func TestStopDoesNotWaitForALeave(t *testing.T) {
	t.Parallel()
	require.Empty(t, record(t, func(t testing.TB) {
		plugintest.Start(t, plugintest.Config{Configuration: map[string]string{"leave_on_stop": "true"}}).Kill(0)
	}))
}

func TestMistakes(t *testing.T) {
	t.Parallel()
	for want, cfg := range map[string]plugintest.Config{
		"Config.Members is -1":        {Members: -1},
		"there is no plugin at /none": {Path: "/none"},
		"the ring sets seeds itself":  {Configuration: map[string]string{"seeds": "127.0.0.1:1"}},
		"replicsa":                    {Configuration: map[string]string{"replicsa": "3"}},
	} {
		require.Contains(t, record(t, func(t testing.TB) { plugintest.Start(t, cfg) }), want)
	}
	output := record(t, func(t testing.TB) { plugintest.Start(t, plugintest.Config{Members: 1}).Kill(1) })
	require.Contains(t, output, "there is no member 1; the members are 0 to 0")
}

func TestNothingIsLeftBehind(t *testing.T) {
	plugintest.Start(t, plugintest.Config{Members: 1}) // The first ring opens what the process keeps, such as the poller.
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	before, err := os.ReadDir("/dev/fd")
	require.NoError(t, err)

	var pids []int
	t.Run("ring", func(t *testing.T) {
		ring := plugintest.Start(t, plugintest.Config{})
		ring.Restart(0)
		ring.Kill(1)
		ring.Isolate(2)
		for i := range 3 {
			pids = append(pids, ring.Client(i).PID())
		}
	})

	for _, pid := range pids {
		require.ErrorIs(t, syscall.Kill(pid, 0), syscall.ESRCH)
	}
	files, err := os.ReadDir(temp)
	require.NoError(t, err)
	require.Empty(t, files)
	after, err := os.ReadDir("/dev/fd")
	require.NoError(t, err)
	require.LessOrEqual(t, len(after), len(before))
}
