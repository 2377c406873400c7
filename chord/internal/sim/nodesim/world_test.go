//go:build nodesim

//go:debug randseednop=0

package nodesim

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	randv1 "math/rand"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/pprof"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/nodesim/invariant"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

const ms = time.Millisecond

var (
	seed     = flag.Uint64("seed", 1, "the seed")
	verbose  = flag.Bool("debug", false, "include the nodes' debug messages in the log")
	trace    = flag.String("trace", "", "log the messages about keys that contain this text")
	stacksAt = flag.Duration("stacks", 0, "print all goroutines at this time, and stop")
)

// seedRuntime makes the Go runtime deterministic, and has it call beforeLock whenever a simulated goroutine
// takes a mutex. It is nil unless the build has the overlay.
var seedRuntime func(seed uint64, beforeLock func())

// monitor checks each step of the nodes. The overlay connects them to it.
var monitor = invariant.New()

const (
	// maxRun ends a run in which something blocks forever.
	maxRun = time.Hour
	// The garbage collector would reorder goroutines, so it runs only when all of them are blocked, after
	// this many packets.
	packetsPerGC = 8000
)

// world is the state of one run.
type world struct {
	network
	began    time.Time
	machines []*machine
	// sync is the shortest time that a disk takes to sync.
	sync time.Duration
	// timeError is added to all wall clocks.
	timeError time.Duration
	// lastStart is when a node was last started.
	lastStart time.Duration
	// mayLoseKeys is set if the scenario can take all owners of a key away for good. mayHalt is set if it makes the
	// ring stop serving for a while.
	mayLoseKeys, mayHalt bool
	// operating is set while a storm accompanies an operator's command, which must succeed within recoveryBound.
	operating bool
	// keepsCopies is set if the scenario leaves each key a copy from which it can be repaired.
	keepsCopies bool
	// namedLost lists the keys of which a forced removal has reported that it dropped a damaged copy.
	namedLost []string
	// widespread counts the faults that affect more than one machine, and lastWidespread is when one last ended.
	widespread     int
	lastWidespread time.Duration
	// spared are the machines that the current storm leaves alone.
	spared []*machine
	// One in preempt locks is delayed, or none if it is 0.
	preempt int
	// ambushes holds the faults that wait for a protocol step.
	ambushes map[string]chan *machine

	// These are the settings of the nodes.
	founders, replicas, level, floor int
	restoredDisks                    string
	reap                             time.Duration
	// adminToken is set once the ring has ACLs. From then on, callers also use the HTTP API.
	adminToken string
}

func simulate(t *testing.T, run func(*world)) {
	if seedRuntime == nil {
		t.Fatal("the simulation needs its edited Go runtime; run it with `make sim-node`")
	}
	cryptotest.SetGlobalRandom(t, *seed)
	//lint:ignore SA1019 memberlist uses this generator
	randv1.Seed(int64(*seed))
	runtime.GC() // starts the collector's goroutines outside the bubble
	w := &world{ambushes: map[string]chan *machine{}, level: ring.Level}
	monitor.Fail = func(message string) { w.failf("invariant", "%s", message) }
	seedRuntime(*seed, w.beforeLock)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)))
		tick.Align()
		w.began, w.net = time.Now(), simnet.New(w.route)
		go w.supervise(t.Context())
		goroutines := runtime.NumGoroutine()
		run(w)
		w.logEnd()
		w.judgeShutdown(goroutines)
	})
}

func (w *world) logEnd() { w.logf("END after %d packets with checksum %08x", w.packets, w.checksum) }

func (w *world) beforeLock() {
	if w.preempt == 0 {
		return
	}
	if n := rand.N(w.preempt); n == 0 {
		time.Sleep(rand.N(20 * ms))
	} else if n < 20 {
		runtime.Gosched()
	}
}

// supervise collects garbage, and ends a run that hangs.
func (w *world) supervise(ctx context.Context) {
	for collected := 0; core.Sleep(ctx, time.Second) == nil; {
		if w.packets-collected > packetsPerGC {
			collected = w.packets
			synctest.Wait()
			runtime.GC()
		}
		if w.now() >= cmp.Or(*stacksAt, maxRun) {
			w.printStacks()
			w.failf("progress", "the run has not ended")
		}
	}
}

func (w *world) printStacks() {
	w.preempt = 0
	pprof.Lookup("goroutine").WriteTo(os.Stdout, 1)
}

func (w *world) now() time.Duration { return time.Since(w.began) }

// logf writes a line of the history. A first word in capitals puts it into the report of a failure.
func (w *world) logf(format string, args ...any) { os.Stdout.Write(w.line(format, args...)) }

func (w *world) line(format string, args ...any) []byte {
	return fmt.Appendf(nil, "%9.4f %s\n", w.now().Seconds(), fmt.Sprintf(format, args...))
}

// failf reports which judgment has failed and what each node says about itself, and ends the process.
func (w *world) failf(judgment, format string, args ...any) {
	w.preempt = 0
	w.logf("FAIL %s: %s", judgment, fmt.Sprintf(format, args...))
	time.AfterFunc(time.Second, func() { os.Exit(1) }) // a status may block
	for _, m := range w.running() {
		status, _ := m.proc.node.Status(within(ms))
		text, _ := json.Marshal(status)
		w.logf("status of %s: %s", m, text)
	}
	os.Exit(1)
}

// await retries try until it succeeds. The judgment fails if that takes longer than bound.
func (w *world) await(judgment string, bound time.Duration, try func() error) {
	for end := w.now() + bound; ; time.Sleep(bound / 100) {
		if err := try(); err == nil {
			return
		} else if w.now() > end {
			w.endIfBeyondRepair()
			w.failf(judgment, "after %v: %v", bound, err)
		}
	}
}

func pick[T any](of ...T) T { return of[rand.N(len(of))] }

func oneIn(n int) bool { return rand.N(n) == 0 }

// within returns a context that times out after d.
func within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	_ = cancel // the timeout releases the context
	return ctx
}

// errOf drops a call's result.
func errOf[T any](_ T, err error) error { return err }

// crew runs loops in the background.
type crew struct {
	sync.WaitGroup
	over bool
}

// loop starts n goroutines that repeat step, with pauses that average half of pause.
func (c *crew) loop(n int, pause time.Duration, step func()) {
	for range n {
		c.Go(func() {
			for {
				if time.Sleep(ms + rand.N(pick(pause/20, 2*pause))); c.over {
					return
				}
				step()
			}
		})
	}
}

func (c *crew) stop() {
	c.over = true
	c.Wait()
}
