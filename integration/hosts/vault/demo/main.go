// Command demo implements `make vault-demo`. It starts three servers of a vault or bao on the PATH, each on
// the PostgreSQL socket of an agent. Without such a binary, it builds Vault with the adapter, and the servers'
// only storage is their plugins. It then writes secrets, kills the active server during the writes, and reads
// every secret back.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	// buildTimeout bounds the build, which takes minutes on a cold cache. runTimeout bounds the rest.
	buildTimeout = 40 * time.Minute
	runTimeout   = 3 * time.Minute
	// writers is the number of concurrent writers. writesPerStep is how many writes must be acknowledged
	// before and after each fault.
	writers       = 4
	writesPerStep = 200
)

func main() {
	module := flag.String("module", ".", "`DIRECTORY` of the module integration/hosts/vault")
	server := flag.String("server", "", "name or path of an official `BINARY` (default: vault or bao, if on the PATH)")
	adapter := flag.Bool("adapter", false, "build Vault with the adapter, even if a server is on the PATH")
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "vault-demo: unexpected argument %q\n", flag.Arg(0))
		os.Exit(2)
	}
	binary, err := findServer(*server, *adapter)
	if err != nil {
		fmt.Fprintln(os.Stderr, "vault-demo:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, *module, binary, os.Stdout)
	stopped := ctx.Err() != nil
	stop()
	switch {
	case err != nil && stopped:
		fmt.Fprintln(os.Stderr, "vault-demo: interrupted; all processes and files have been cleaned up")
		os.Exit(130)
	case err != nil:
		fmt.Fprintln(os.Stderr, "vault-demo:", err)
		os.Exit(1)
	}
}

// run runs the demo in a temporary directory. If binary is empty, it builds Vault.
func run(ctx context.Context, module, binary string, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "vault-demo-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	d := &demo{out: out}
	defer func() { err = errors.Join(err, d.close()) }()
	if binary == "" {
		err = d.build(ctx, module, dir)
	} else {
		err = d.startAgents(ctx, binary, dir)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	return d.runScenario(ctx)
}

// demo holds the state of one run.
type demo struct {
	*vaultfleet.Fleet
	// agents is nil if the servers have plugins.
	agents *cluster.Cluster
	out    io.Writer
}

func (d *demo) close() (err error) {
	if d.Fleet != nil {
		err = d.Close()
	}
	if d.agents != nil {
		err = errors.Join(err, d.agents.Close())
	}
	return err
}

func (d *demo) printStep(step, format string, args ...any) {
	fmt.Fprintf(d.out, "  %-9s%s\n", step, fmt.Sprintf(format, args...))
}

func seconds(since time.Time) string { return fmt.Sprintf("%.1f s", time.Since(since).Seconds()) }

func (d *demo) build(ctx context.Context, module, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, buildTimeout)
	defer cancel()
	fmt.Fprint(d.out, "Three Vault servers on loopback. Each stores its data only in its plugin, and the plugins form one ring.\n\n")
	d.printStep("build", "Vault 1.14.2 with the chord storage backend, and chord-plugin (takes minutes the first time)")
	start := time.Now()
	vault, plugin, err := vaultfleet.Build(ctx, module, dir)
	if err != nil {
		return err
	}
	d.printStep("", "done after %s", seconds(start))
	d.Fleet, err = vaultfleet.New(vaultfleet.Config{Vault: vault, Plugin: plugin, Dir: dir, Servers: 3})
	return err
}

// runScenario runs all steps. It fails if a step fails or a secret is lost.
func (d *demo) runScenario(ctx context.Context) error {
	start := time.Now()
	if err := d.Start(ctx); err != nil {
		return err
	}
	for i, s := range d.Servers {
		storage, err := d.describeStorage(i)
		if err != nil {
			return err
		}
		d.printStep("start", "%s as process %d, http://%s, with %s", s.Name, s.PID(), s.Addr, storage)
	}
	d.printStep("", "all servers respond after %s", seconds(start))
	start = time.Now()
	if err := d.Init(ctx); err != nil {
		return err
	}
	if err := d.Unseal(ctx, d.Servers...); err != nil {
		return err
	}
	active, err := d.Active(ctx)
	if err != nil {
		return err
	}
	if err := d.Mount(ctx, active); err != nil {
		return err
	}
	d.printStep("unseal", "initialized and unsealed with 3 of 5 keys after %s; %s is active, the others are standbys", seconds(start), active.Name)

	l := d.StartLoad(ctx, "demo", writers)
	defer l.Stop()
	if err := l.WaitAcknowledged(ctx, writesPerStep); err != nil {
		return err
	}
	d.printStep("write", "%d writers keep writing secrets through all servers in turn", writers)
	if err := d.kill(ctx, l, active); err != nil {
		return err
	}
	return d.verify(ctx, l.Stop())
}

// describeStorage names the process that stores the data of the ith server.
func (d *demo) describeStorage(i int) (string, error) {
	if d.agents != nil {
		m := d.agents.Members[i]
		return fmt.Sprintf("agent %s as process %d", m.Name, m.PID()), nil
	}
	plugin, err := d.Servers[i].PluginPID()
	return fmt.Sprintf("its plugin as process %d", plugin), err
}

// kill kills the active server, waits for the failover, and restarts the old server.
func (d *demo) kill(ctx context.Context, l *vaultfleet.Load, old *vaultfleet.Server) error {
	start := time.Now()
	plugin, err := old.Kill()
	if err != nil {
		return err
	}
	d.printStep("kill", "%s, the active server, with SIGKILL", old.Name)
	if d.agents == nil {
		if err := old.WaitGone(ctx, plugin); err != nil {
			return err
		}
		d.printStep("", "its plugin noticed and exited after %s", seconds(start))
	}
	next, err := d.Active(ctx, old)
	if err != nil {
		return err
	}
	d.printStep("", "%s is active %s after the SIGKILL", next.Name, seconds(start))
	if err := l.WaitAcknowledged(ctx, writesPerStep); err != nil {
		return err
	}
	start = time.Now()
	if err := old.Start(); err != nil {
		return err
	}
	if err := old.WaitHealth(ctx, http.StatusServiceUnavailable); err != nil {
		return err
	}
	if err := d.Unseal(ctx, old); err != nil {
		return err
	}
	d.printStep("restart", "%s is an unsealed standby after %s", old.Name, seconds(start))
	return l.WaitAcknowledged(ctx, writesPerStep)
}

// verify reads every acknowledged secret and fails if one is missing.
func (d *demo) verify(ctx context.Context, r *vaultfleet.Report) error {
	lost, err := d.Lost(ctx, r)
	if err != nil {
		return err
	}
	d.printStep("read", "all secrets through all servers in turn")
	fmt.Fprintf(d.out, "\n  requests %d, of which %d succeeded\n  writes acknowledged %d, in %d secrets\n  longest gap between two writes %.1f s\n  stale reads %d\n  secrets lost %d\n",
		r.Asked, r.Answered, r.Acknowledged, r.Secrets, r.Gap.Seconds(), r.Violations, lost)
	if lost > 0 {
		return fmt.Errorf("secrets lost: %d", lost)
	}
	return r.Check()
}
