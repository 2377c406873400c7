package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/cluster"
	"github.com/chord-plugin/chord-plugin/integration/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

func (b *bench) say(f felt, format string, args ...any) {
	fmt.Fprintf(b.out, "%-42s %v\n", fmt.Sprintf(format, args...), f)
}

// crowd has more and more callers write, at agents and through a host's plugin.
func (b *bench) crowd(ctx context.Context) error {
	return b.on(ctx, cluster.Config{Members: 3}, func(ring *cluster.Cluster, apis []backend.Backend) error {
		host, err := plugin.Open(ctx, plugin.Config{Path: b.binary, Configuration: map[string]string{
			"role": "client", "name": "host", "gossip_addr": "127.0.0.1:0", "seeds": strings.Join(ring.Seeds(), ","),
		}})
		if err != nil {
			return err
		}
		for _, n := range b.crowds {
			b.say(b.call(ctx, n, []backend.Backend{host}, put), "put, %d callers, plugin", n)
		}
		for _, n := range b.crowds {
			b.say(b.call(ctx, n, apis, put), "put, %d callers, HTTP", n)
		}
		return host.Close()
	})
}

// link delays all to and from one member, while callers are at the others.
func (b *bench) link(ctx context.Context) error {
	return b.on(ctx, cluster.Config{Members: 3, Proxied: true}, func(ring *cluster.Cluster, apis []backend.Backend) error {
		for _, delay := range []time.Duration{0, 15 * time.Millisecond} {
			ring.Network.Delay(ring.Members[0], delay)
			wait(ctx, b.each)
			b.say(b.call(ctx, 2, apis[1:], put), "put, a member's link takes %v", delay)
			b.say(b.call(ctx, 2, apis[1:], get), "get, a member's link takes %v", delay)
		}
		return nil
	})
}

// disk has strace delay each sync of one member, while callers are at the others.
func (b *bench) disk(ctx context.Context) error {
	return b.on(ctx, cluster.Config{Members: 3}, func(ring *cluster.Cluster, apis []backend.Backend) error {
		measure := func(how string) {
			b.call(ctx, 2, apis[1:], put) // a disk is judged while something is written
			b.say(b.call(ctx, 2, apis[1:], put), "put, %s", how)
			b.say(b.call(ctx, 2, apis[1:], get), "get, %s", how)
		}
		measure("all disks are well")
		for _, delay := range []string{"100ms", "1000s"} {
			strace := exec.CommandContext(ctx, "strace", "-qq", "-o", os.DevNull, "-f", "-p", fmt.Sprint(ring.Members[0].PID()),
				"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter="+delay)
			strace.Stderr = os.Stderr
			if err := strace.Start(); err != nil {
				return err
			}
			measure("a member's sync takes " + delay)
			_ = strace.Process.Signal(os.Interrupt) // whether it had ended before, Wait tells
			if err := strace.Wait(); strace.ProcessState.ExitCode() > 0 {
				return fmt.Errorf("strace did not delay the member, so these figures say nothing: %w", err)
			}
		}
		return nil
	})
}

// large has small values read and written beside ten large ones a second.
func (b *bench) large(ctx context.Context) error {
	value := make([]byte, 1<<20)
	_, _ = rand.Read(value) // never fails
	cfg := cluster.Config{Members: 3, Args: []string{"-http-max-value-size", fmt.Sprint(len(value))}}
	return b.on(ctx, cfg, func(_ *cluster.Cluster, apis []backend.Backend) error {
		b.say(b.call(ctx, 1, apis, put), "put, alone")
		b.say(b.call(ctx, 1, apis, get), "get, alone")
		beside, stop := context.WithCancel(ctx)
		ended := make(chan error)
		go func() {
			var err error
			for i := 0; err == nil && beside.Err() == nil; i++ {
				_, err = apis[0].Put(ctx, fmt.Sprint("large/", i%8), value, backend.PutOptions{})
				wait(beside, 100*time.Millisecond)
			}
			ended <- err
		}()
		b.say(b.call(ctx, 1, apis, put), "put, beside values of 1 MiB")
		b.say(b.call(ctx, 1, apis, get), "get, beside values of 1 MiB")
		stop()
		return <-ended
	})
}

// growth measures the processor time of larger and larger rings, which gossip as on a real network.
// First each member has the same few puts, however many members there are. Then each has so many
// callers that the machine is full.
func (b *bench) growth(ctx context.Context) error {
	for _, size := range b.sizes {
		cfg := cluster.Config{Members: size, Args: []string{"-profile", "lan"}}
		if err := b.on(ctx, cfg, func(ring *cluster.Cluster, apis []backend.Backend) error {
			wait(ctx, 2*b.each) // until the news of the start has gone round
			rest, err := spent(ring, func() { wait(ctx, 2*b.each) })
			share := rest.Seconds() / (2 * b.each).Seconds()
			fmt.Fprintf(b.out, "a member of %d at rest takes %.2f %% of a core\n", size, 100*share/float64(size))
			for _, load := range []struct {
				callers int
				apart   time.Duration
			}{{size, 200 * time.Millisecond}, {16 * size, 0}} {
				var puts atomic.Int64
				began := time.Now()
				work, workErr := spent(ring, func() {
					b.say(b.callApart(ctx, load.apart, load.callers, apis, func(ctx context.Context, at backend.Backend) error {
						puts.Add(1)
						return put(ctx, at)
					}), "put, %d members, %d callers", size, load.callers)
				})
				beyond := work.Seconds() - share*time.Since(began).Seconds()
				fmt.Fprintf(b.out, "  %.2f ms of processor time a put, beyond that at rest\n", 1000*beyond/float64(puts.Load()))
				err = errors.Join(err, workErr)
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// spent returns the processor time that all members take while do runs.
func spent(ring *cluster.Cluster, do func()) (_ time.Duration, failed error) {
	all := func() (sum time.Duration) {
		for _, m := range ring.Members {
			d, err := process.CPUTime(m.PID())
			sum, failed = sum+d, errors.Join(failed, err)
		}
		return sum
	}
	before := all()
	do()
	after := all()
	return after - before, failed
}
