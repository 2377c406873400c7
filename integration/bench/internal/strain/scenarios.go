package strain

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// overload runs increasing numbers of writers, first through a host's plugin and then against the agents.
func (b *bench) overload(ctx context.Context) error {
	return b.withRing(ctx, cluster.Config{Members: 3}, func(ring *suite.Ring, apis []backend.Backend) error {
		host, err := plugin.Open(ctx, plugin.Config{Path: b.binary, Configuration: map[string]string{
			"role": "client", "name": "host", "gossip_addr": "127.0.0.1:0", "seeds": strings.Join(ring.Seeds(), ","),
		}})
		if err != nil {
			return err
		}
		b.overloadVia(ctx, "plugin", []backend.Backend{host})
		b.overloadVia(ctx, "HTTP", apis)
		return host.Close()
	})
}

// overloadVia alternates between the caller counts in many short turns, because the speed of a shared
// machine varies from second to second. The first turn creates the keys and is not measured.
func (b *bench) overloadVia(ctx context.Context, via string, apis []backend.Backend) {
	b.call(ctx, b.callerCounts[0], apis, put)
	all, turn := make([]result, len(b.callerCounts)), b.duration*2/5
	largest, next := len(all)-1, b.callerCounts[len(all)-2]
	var baseline result
	for range 3 * b.rounds {
		for i, n := range b.callerCounts {
			all[i].add(runCallers(ctx, turn, 0, n, apis, put))
		}
		// Rejected callers take CPU from the members even when none of the product's code runs for them.
		// The baseline measures that cost.
		var wg sync.WaitGroup
		wg.Go(func() {
			runCallers(ctx, turn, 0, all[largest].backingOff(), []backend.Backend{rejectingBackend{}}, put)
		})
		baseline.add(runCallers(ctx, turn, 0, next, apis, put))
		wg.Wait()
	}
	var peak float64
	for i, f := range all {
		b.report(f, "put, %d callers, %s", b.callerCounts[i], via)
		peak = max(peak, f.rate(success))
	}
	b.report(baseline, "put, %d callers, %s, with %d idle callers", next, via, all[largest].backingOff())
	fmt.Fprintf(b.out, "%s: the heaviest load reaches %.0f%% of the peak throughput, and %.0f%% of the throughput with idle callers\n", via, 100*all[largest].rate(success)/peak, 100*all[largest].rate(success)/baseline.rate(success))
}

// rejectingBackend rejects every put immediately.
type rejectingBackend struct{ backend.Backend }

func (rejectingBackend) Put(context.Context, string, []byte, backend.PutOptions) (uint64, error) {
	return 0, &backend.Error{Code: backend.NotReady}
}

// slowLink delays all traffic to and from one member, while callers use the others.
func (b *bench) slowLink(ctx context.Context) error {
	return b.withRing(ctx, cluster.Config{Members: 3, Proxied: true}, func(ring *suite.Ring, apis []backend.Backend) error {
		for _, delay := range []time.Duration{0, 15 * time.Millisecond} {
			ring.Network.Delay(ring.Members[0], delay)
			measure.Sleep(ctx, b.duration)
			b.report(b.call(ctx, 2, apis[1:], put), "put, one link delayed by %v", delay)
			b.report(b.call(ctx, 2, apis[1:], get), "get, one link delayed by %v", delay)
		}
		return nil
	})
}

// slowDisk uses strace to delay every sync of one member, while callers use the others.
func (b *bench) slowDisk(ctx context.Context) error {
	return b.withRing(ctx, cluster.Config{Members: 3}, func(ring *suite.Ring, apis []backend.Backend) error {
		measureBoth := func(label string) {
			b.call(ctx, 2, apis[1:], put) // a slow disk is detected only under writes
			b.report(b.call(ctx, 2, apis[1:], put), "put, %s", label)
			b.report(b.call(ctx, 2, apis[1:], get), "get, %s", label)
		}
		measureBoth("all disks healthy")
		for _, delay := range []string{"100ms", "1000s"} {
			strace := exec.CommandContext(ctx, "strace", "-qq", "-o", os.DevNull, "-f", "-p", fmt.Sprint(ring.Members[0].PID()),
				"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter="+delay)
			strace.Stderr = os.Stderr
			if err := strace.Start(); err != nil {
				return err
			}
			measureBoth("one member's syncs delayed by " + delay)
			_ = strace.Process.Signal(os.Interrupt) // Wait reports whether it had already exited
			if err := strace.Wait(); strace.ProcessState.ExitCode() > 0 {
				return fmt.Errorf("strace failed to delay the member, so these results are invalid: %w", err)
			}
		}
		return nil
	})
}

// largeValues measures small reads and writes alongside up to ten large writes per second.
func (b *bench) largeValues(ctx context.Context) error {
	value := make([]byte, 1<<20)
	_, _ = rand.Read(value) // never fails
	cfg := cluster.Config{Members: 3, Args: []string{"-http-max-value-size", fmt.Sprint(len(value))}}
	return b.withRing(ctx, cfg, func(_ *suite.Ring, apis []backend.Backend) error {
		b.report(b.call(ctx, 1, apis, put), "put, alone")
		b.report(b.call(ctx, 1, apis, get), "get, alone")
		largeCtx, stop := context.WithCancel(ctx)
		done := make(chan error)
		go func() {
			var err error
			for i := 0; err == nil && largeCtx.Err() == nil; i++ {
				_, err = apis[0].Put(ctx, fmt.Sprint("large/", i%8), value, backend.PutOptions{})
				measure.Sleep(largeCtx, 100*time.Millisecond)
			}
			done <- err
		}()
		b.report(b.call(ctx, 1, apis, put), "put, alongside 1 MiB values")
		b.report(b.call(ctx, 1, apis, get), "get, alongside 1 MiB values")
		stop()
		return <-done
	})
}
