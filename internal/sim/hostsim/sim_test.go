package hostsim

import (
	"context"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 2, "the number of seeds for each scenario")
	trace     = flag.Bool("log", false, "print the faults, the writes and the servers' logs")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // The heap is so small that the collector would take much of the time.
	m.Run()
}

// A world is a cluster on a storage in memory.
type world struct {
	*Cluster
	storage *memory.Store
	// ctx ends with the first violation.
	ctx      context.Context
	started  int
	stopping sync.WaitGroup
}

func (w *world) wait(d time.Duration) { wait(w.ctx, d) }

func (w *world) logf(format string, args ...any) {
	if *trace {
		fmt.Println(stamp(time.Now()), fmt.Sprintf(format, args...))
	}
}

func (w *world) start() {
	w.started++
	name, log := fmt.Sprint("s", w.started), hclog.NewNullLogger()
	if *trace {
		log = hclog.New(&hclog.LoggerOptions{Name: name, Output: os.Stdout, TimeFormat: "04:05.0000"})
	}
	w.Start(name, w.storage, log, func() bool { return false })
}

// heal waits for the end of all faults.
func (w *world) heal() {
	var left time.Duration
	for _, s := range w.running() {
		for c := range numConditions {
			left = max(left, s.link.left(c))
		}
	}
	w.wait(left)
	w.SetFaults(Faults{})
}

// simulate returns the first violation of a run. Every third seed has no standby reads.
func simulate(t *testing.T, s scenario, seed uint64) (violation error) {
	synctest.Test(t, func(*testing.T) {
		limits := backend.DefaultLimits()
		limits.MaxValueSize = 2 * largeValue // The journal leaves out a segment with a large transaction.
		ctx, fail := context.WithCancelCause(context.Background())
		defer fail(nil)
		w := &world{storage: memory.New(limits), ctx: ctx}
		defer w.storage.Close()
		w.Cluster = New(Config{
			Seed: seed, StandbyReads: seed%3 != 2, Pause: 100 * ms, Delay: []time.Duration{20 * ms, 8 * ms}[seed%2], RemoteLocks: true, Logf: w.logf,
			Direct: func(f func(context.Context, backend.Backend) error) error { return f(context.Background(), w.storage) },
			Fail:   func(judgment string, err error) { fail(fmt.Errorf("%s at %s: %w", judgment, stamp(time.Now()), err)) },
		})
		w.SetFaults(s.faults)
		for range 3 {
			w.start()
		}
		rest := func() {
			if !w.JudgeRest() {
				w.failf("progress", "the storage does not come to rest")
			}
		}
		for _, phase := range []func(){w.awaitCommits, func() { s.run(w) }, w.heal, w.JudgeHistory, w.JudgeService, rest, w.JudgeHistory} {
			if ctx.Err() == nil {
				phase()
			}
		}
		w.Close()
		w.stopping.Wait()
		violation = context.Cause(ctx)
	})
	return violation
}

func TestSeeds(t *testing.T) {
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
				if err := simulate(t, s, seed); err != nil {
					t.Errorf("seed %d: %v", seed, err)
				}
			}
		})
	}
}
