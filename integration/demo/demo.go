package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/plugin"
)

const (
	// demoTimeout limits the whole demo, and each wait in it. The demo takes seconds on an idle machine, so
	// the timeout only ends a run that hangs.
	demoTimeout = 10 * time.Minute
	// killWindow is how long after the kills an operation still counts as affected by them.
	killWindow = 2 * time.Second
	// listEvery is the number of keys written between two listings.
	listEvery = 100
)

// demo is the state of one run.
type demo struct {
	binary, dir   string
	keys, workers int
	out           io.Writer

	ring   *cluster.Cluster
	plugin *plugin.Client
	host   *store // the host's view of the plugin
	kills  span   // from the first kill to the end of killWindow
}

func (d *demo) printStep(step, format string, args ...any) {
	fmt.Fprintf(d.out, "  %-9s%s\n", step, fmt.Sprintf(format, args...))
}

// run runs the demo. It returns an error if any step fails or a key is lost.
func (d *demo) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, demoTimeout)
	defer cancel()
	fmt.Fprintln(d.out, "Starting a five-member ring on loopback, and a host that loads the plugin.")
	fmt.Fprintln(d.out)
	for _, step := range []func(context.Context) error{d.start, d.load, d.write, d.restart, d.readBack, d.delete} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// start starts the members and waits for them to bootstrap the ring.
func (d *demo) start(ctx context.Context) (err error) {
	start := time.Now()
	if d.ring, err = cluster.New(cluster.Config{Binary: d.binary, Dir: d.dir, Members: 5, Patience: demoTimeout}); err != nil {
		return err
	}
	if err := d.ring.Start(ctx); err != nil {
		return err
	}
	d.printStep("ring", "bootstrapped with members a, b, c, d and e in %s ms", milliseconds(time.Since(start)))
	return nil
}

// load loads the plugin as any host would; see examples/host.
func (d *demo) load(ctx context.Context) (err error) {
	start := time.Now()
	d.plugin, err = plugin.Open(ctx, plugin.Config{
		Path:          d.binary,
		StartTimeout:  demoTimeout,
		Configuration: map[string]string{"role": "client", "seeds": strings.Join(d.ring.Seeds(), ",")},
		Logger:        hclog.NewNullLogger(),
	})
	if err != nil {
		return fmt.Errorf("load the plugin: %w", err)
	}
	d.host = &store{backend: d.plugin, recorder: &recorder{}}
	if _, err := d.host.list(ctx); err != nil {
		return err
	}
	d.host.recorder = &recorder{} // leave startup latency out of the results
	d.printStep("host", "loaded the plugin as a client node (PID %d) in %s ms", d.plugin.PID(), milliseconds(time.Since(start)))
	return nil
}

// victims returns the members that the demo kills.
func (d *demo) victims() []*cluster.Member {
	return []*cluster.Member{d.ring.Members[1], d.ring.Members[3]}
}

// write writes all keys, reads each one back immediately, and lists them periodically. Halfway through, it
// kills two members without pausing the workload.
func (d *demo) write(ctx context.Context) error {
	var once sync.Once
	var killed error
	err := forEach(ctx, d.keys, d.workers, func(ctx context.Context, i int) error {
		if i >= d.keys/2 {
			// The first worker to get here kills the members, while the others keep writing.
			first := false
			once.Do(func() { first = true })
			if first {
				d.kills.begin = time.Now()
				for _, m := range d.victims() {
					killed = errors.Join(killed, m.Kill())
				}
				d.kills.end = time.Now().Add(killWindow)
			}
		}
		if err := d.host.put(ctx, i); err != nil {
			return err
		}
		switch correct, err := d.host.get(ctx, i); {
		case err != nil:
			return err
		case !correct:
			return fmt.Errorf("key %q does not hold the value that was just written", keyOf(i))
		}
		if i%listEvery == listEvery-1 {
			_, err := d.host.list(ctx)
			return err
		}
		return nil
	})
	if err := errors.Join(err, killed); err != nil {
		return err
	}
	puts := d.host.recorder.samplesOf("put")
	if last := puts[len(puts)-1].end; last.Before(d.kills.end) {
		d.kills.end = last // the workload ended before the window did
	}
	d.printStep("write", "%s keys from %d goroutines, reading each one back", thousands(d.keys), d.workers)
	d.printStep("kill", "b and d with SIGKILL halfway through; longest gap between writes: %s ms", milliseconds(longestGap(puts, d.kills)))
	n, err := d.host.list(ctx)
	if err != nil {
		return err
	}
	d.printStep("list", "%s of %s keys found with two of five members down", thousands(n), thousands(d.keys))
	if n != d.keys {
		return fmt.Errorf("listed %d keys, expected %d", n, d.keys)
	}
	return nil
}

// restart restarts the killed members and reads all keys through each of them, including the keys written
// while it was down.
func (d *demo) restart(ctx context.Context) error {
	for _, m := range d.victims() {
		start := time.Now()
		if err := m.Restart(ctx); err != nil {
			return err
		}
		d.printStep("restart", "%s is serving again after %s ms", m.Name, milliseconds(time.Since(start)))
	}
	for _, m := range d.victims() {
		client, err := m.Client()
		if err != nil {
			return err
		}
		wrong, err := (&store{backend: client, recorder: &recorder{}}).countWrong(ctx, d.keys, d.workers)
		if err != nil {
			return fmt.Errorf("read through %s: %w", m.Name, err)
		}
		d.printStep("check", "%s returns %s of %s keys correctly, although it missed half of the writes", m.Name, thousands(d.keys-wrong), thousands(d.keys))
		if wrong > 0 {
			return fmt.Errorf("%d keys are missing or wrong when read through %s", wrong, m.Name)
		}
	}
	return nil
}

// readBack reads all keys through the plugin and checks that none is lost.
func (d *demo) readBack(ctx context.Context) error {
	lost, err := d.host.countWrong(ctx, d.keys, d.workers)
	if err != nil {
		return err
	}
	d.printStep("read", "all %s keys again through the plugin", thousands(d.keys))
	if lost > 0 {
		return fmt.Errorf("keys lost: %d", lost)
	}
	return nil
}

// delete deletes all keys and prints the results.
func (d *demo) delete(ctx context.Context) error {
	err := forEach(ctx, d.keys, d.workers, d.host.delete)
	if err != nil {
		return err
	}
	left, err := d.host.list(ctx)
	if err != nil {
		return err
	}
	d.printStep("delete", "all keys; %d remain", left)
	if left > 0 {
		return fmt.Errorf("%d deleted keys are still listed", left)
	}
	fmt.Fprintln(d.out)
	if err := d.host.recorder.table(d.out, d.kills, "put", "get", "list", "delete"); err != nil {
		return err
	}
	fmt.Fprintf(d.out, "\n  retries: %d\n  keys lost: 0\n", d.host.retried.Load())
	return nil
}

// keepRunning writes a few sample keys and leaves the ring running until ctx is canceled.
func (d *demo) keepRunning(ctx context.Context) error {
	for key, value := range map[string]string{"greeting": "hello", "colors/red": "#ff0000", "colors/blue": "#0000ff"} {
		if _, err := d.plugin.Put(ctx, key, []byte(value), backend.PutOptions{}); err != nil {
			return err
		}
	}
	addr := d.ring.Members[0].HTTPAddr
	fmt.Fprintf(d.out, "\nThe ring is still running. Try these commands in another terminal:\n\n  export CHORD_HTTP_ADDR=%s\n", addr)
	for _, args := range []string{"kv get greeting", "kv put greeting 'hello again'", "kv list -values colors/", "members", "ring", "locate greeting", "status"} {
		fmt.Fprintf(d.out, "  %s %s\n", d.binary, args)
	}
	fmt.Fprintf(d.out, "  curl http://%s/v1/kv/greeting?raw\n\n", addr)
	for _, m := range d.ring.Members {
		fmt.Fprintf(d.out, "  member %s: PID %d, HTTP API %s, gossip %s, log %s\n", m.Name, m.PID(), m.HTTPAddr, m.GossipAddr, m.LogFile)
	}
	fmt.Fprintf(d.out, "\nYou can kill any two members and the ring keeps serving. Press Ctrl-C to stop it and delete its data.\n")
	<-ctx.Done()
	fmt.Fprintln(d.out, "\nStopping the ring.")
	return nil
}

// close stops the plugin and the ring.
func (d *demo) close() error {
	var errs []error
	if d.plugin != nil {
		errs = append(errs, d.plugin.Close())
	}
	if d.ring != nil {
		errs = append(errs, d.ring.Close())
	}
	return errors.Join(errs...)
}
