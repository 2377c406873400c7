package ringtest

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// Timeout is how long a test waits for anything.
const Timeout = time.Minute

// Main runs a package's tests and fails if they leak goroutines. It checks for longer than
// goleak.VerifyTestMain, because a memberlist probe ends up to four probe intervals after shutdown.
func Main(m *testing.M) {
	code := m.Run()
	err := goleak.Find()
	for end := time.Now().Add(10 * time.Second); err != nil && time.Now().Before(end); {
		err = goleak.Find() // retries for about a second itself
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// Eventually waits until cond holds, and fails the test after Timeout. The format string what describes the
// expected condition.
func Eventually(t testing.TB, cond func() bool, what string, args ...any) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.After(Timeout); !cond(); {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("timed out after %v: "+what, append([]any{Timeout}, args...)...)
		}
	}
}

// Lazy is an argument of Eventually that is computed only if the test fails.
type Lazy func() string

func (l Lazy) String() string { return l() }

// Within returns a context that ends after d or when the test ends.
func Within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// AwaitChange watches until the index differs from q.After. It skips spurious wakeups.
func AwaitChange(ctx context.Context, w backend.Watcher, q backend.WatchQuery) (uint64, error) {
	for {
		index, err := w.Watch(ctx, q)
		if err != nil || index != q.After {
			return index, err
		}
	}
}

// Repairer is the part of repair.Repairer that AwaitCompared and SuspendRepair use.
type Repairer interface {
	Status() *ringadmin.RepairStatus
	Reschedule(due time.Time)
	Suspend() (idle bool)
}

// AwaitCompared waits until a member has been compared with all others. It then postpones further routine
// comparisons, so that they do not repair the damage that the test is about to cause.
func AwaitCompared(t testing.TB, r Repairer) {
	t.Helper()
	Eventually(t, func() bool {
		s := r.Status()
		return s.LastSeconds >= 0 && len(s.Behind) == 0
	}, "anti-entropy finishes a round: %v", Lazy(func() string { return fmt.Sprintf("%+v", *r.Status()) }))
	r.Reschedule(time.Now().Add(time.Hour))
}

// SuspendRepair stops a member from starting comparisons until the ring changes, and waits for the one
// that is running.
func SuspendRepair(t testing.TB, r Repairer) {
	t.Helper()
	Eventually(t, r.Suspend, "the running comparison ends")
}
