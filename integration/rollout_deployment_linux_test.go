package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// deploymentName resolves to all copies, whether they are ready or not.
	deploymentName = "counter.test"
	// stopGrace is the time after SIGTERM at which Kubernetes kills a copy.
	stopGrace = 30 * time.Second
	// readyTimeout bounds the start of a copy.
	readyTimeout = time.Minute
	// hostsBytes is the size of the hosts file. It is overwritten in one call, so that a copy never finds it empty.
	hostsBytes = 4096
)

// podScript connects a new network namespace to the test's bridge, and runs the service in it. The namespace of a
// copy that has crashed may outlast it.
const podScript = `set -e
hostname "$1"
ip link set lo up
nsenter -t $PPID -n ip link del "$1" 2>/dev/null || true
ip link add eth0 address "$4" type veth peer name "$1" netns $PPID
nsenter -t $PPID -n ip link set "$1" master pods up
ip addr add "$2/16" dev eth0
ip link set eth0 up
exec "$3"`

// A deployment is an orchestrator, its DNS and its load balancer. It must run in namespaces of its own.
type deployment struct {
	t                    *testing.T
	program, secret      string
	volumes, logs, hosts string
	client               *http.Client
	lastAddr             netip.Addr
	started              int

	mu     sync.Mutex
	listed []*pod // in DNS
	ready  []*pod // in the load balancer, oldest first
}

// A pod is one copy of the service.
type pod struct {
	*process.Process
	name string
	addr netip.Addr
	// running ends when the process has exited. The load balancer then drops its connections.
	running context.Context
	// awayUntil is when the copy was last cut off or frozen, in Unix nanoseconds. It is in the future while that lasts.
	awayUntil atomic.Int64
}

func (p *pod) String() string { return p.name }

func without(pods []*pod, gone ...*pod) []*pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p *pod) bool { return slices.Contains(gone, p) })
}

func newDeployment(t *testing.T, program string) *deployment {
	d := &deployment{
		t: t, program: program, volumes: t.TempDir(), hosts: filepath.Join(t.TempDir(), "hosts"), lastAddr: netip.MustParseAddr("198.18.0.1"),
		client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
	}
	var err error
	d.logs, err = filepath.Abs("../bin/rollouts")
	require.NoError(t, err)
	require.NoError(t, errors.Join(os.RemoveAll(d.logs), os.MkdirAll(d.logs, 0o755)))
	t.Log("the logs are in", d.logs)
	d.secret = d.command(program, "chord-plugin", "keygen")
	d.command("ip", "link", "set", "lo", "up")
	d.command("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge") // Otherwise it takes a pod's.
	d.command("ip", "addr", "add", d.lastAddr.String()+"/16", "dev", "pods")
	require.NoError(t, d.publish(func() {}))
	require.NoError(t, syscall.Mount(d.hosts, "/etc/hosts", "", syscall.MS_BIND, ""))
	return d
}

func (d *deployment) command(name string, args ...string) string {
	cmd := exec.CommandContext(d.t.Context(), name, args...)
	cmd.Stderr = d.t.Output()
	out, err := cmd.Output()
	require.NoError(d.t, err, "%v", cmd)
	return strings.TrimSpace(string(out))
}

// publish changes the lists of copies, and writes the addresses of the listed ones to the hosts file.
func (d *deployment) publish(change func()) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
	var lines strings.Builder
	for _, p := range d.listed {
		fmt.Fprintln(&lines, p.addr, deploymentName)
	}
	f, err := os.OpenFile(d.hosts, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "%-*s", hostsBytes, lines.String())
	return errors.Join(err, f.Close())
}

// serving returns the copies that get calls.
func (d *deployment) serving() []*pod {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.ready)
}

func (d *deployment) anyServing() *pod {
	pods := d.serving()
	return pods[rand.N(len(pods))]
}

// start starts copies all at once, and waits until they are ready.
func (d *deployment) start(count int) {
	var pods []*pod
	for range count {
		d.started++
		d.lastAddr = d.lastAddr.Next()
		pods = append(pods, d.launch(fmt.Sprintf("copy-%03d", d.started), d.lastAddr))
	}
	d.admit(pods...)
}

// admit adds copies to the load balancer once they are ready.
func (d *deployment) admit(pods ...*pod) {
	for _, p := range pods {
		d.await(p, "to be ready", func(ctx context.Context) error {
			_, err := d.call(ctx, p, http.MethodGet, "/ready")
			return err
		})
		require.NoError(d.t, d.publish(func() {
			d.ready = append(without(d.ready, p), p)
			slices.SortFunc(d.ready, func(a, b *pod) int { return a.addr.Compare(b.addr) })
		}))
	}
}

func (d *deployment) await(p *pod, what string, probe func(context.Context) error) {
	ctx, cancel := context.WithTimeout(p.running, readyTimeout)
	defer cancel()
	require.NoError(d.t, process.WaitEvery(ctx, 50*time.Millisecond, p.name+" "+what, probe))
}

// withdraw takes a copy out of the load balancer.
func (d *deployment) withdraw(p *pod) error {
	return d.publish(func() { d.ready = without(d.ready, p) })
}

func (d *deployment) volume(p *pod) string { return filepath.Join(d.volumes, p.name) }

// launch starts a copy, on the volume of that name if there is one.
func (d *deployment) launch(name string, addr netip.Addr) *pod {
	p := &pod{name: name, addr: addr}
	require.NoError(d.t, d.publish(func() {
		d.listed = append(slices.DeleteFunc(d.listed, func(other *pod) bool { return other.name == name }), p)
	}))
	mac := append(net.HardwareAddr{2, 0}, addr.AsSlice()...) // A restart leaves the others' ARP caches valid.
	var err error
	p.Process, err = process.Start(process.Config{
		Path: "unshare", Args: []string{"--net", "--uts", "sh", "-c", podScript, "pod", p.name, p.addr.String(), d.program, mac.String()},
		Env:     append(process.MinimalEnv(d.volumes), "DATA_DIR="+d.volume(p), "RING_SEEDS="+deploymentName, "RING_SECRET="+d.secret),
		LogFile: filepath.Join(d.logs, p.name+".log"),
	})
	require.NoError(d.t, err)
	running, exited := context.WithCancel(context.Background())
	p.running = running
	go func() { <-p.Done(); exited() }()
	d.t.Cleanup(func() {
		if !p.Ended() {
			require.NoError(d.t, d.kill(p))
		}
	})
	return p
}

// close sends SIGTERM to a copy, which must exit successfully within the grace.
func (d *deployment) close(p *pod) error {
	return d.remove(p, func() error { return p.Stop(stopGrace) })
}

// kill ends a copy without a chance to close.
func (d *deployment) kill(p *pod) error { return d.remove(p, p.crash) }

// crash ends a copy and its plugin with SIGKILL.
func (p *pod) crash() error {
	return errors.Join(p.Freeze(false), p.signalPlugin(syscall.SIGKILL), p.Kill()) // Unless it is frozen, it restarts the plugin.
}

func (p *pod) signalPlugin(signal syscall.Signal) error {
	plugins, err := process.Children(p.PID())
	for _, plugin := range plugins {
		err = errors.Join(err, syscall.Kill(plugin, signal))
	}
	return err
}

// remove takes a copy out of the load balancer, ends it without waiting for its calls, and discards its volume.
func (d *deployment) remove(p *pod, end func() error) error {
	if p.Ended() {
		return fmt.Errorf("%s has exited by itself: %v", p.name, p.Err())
	}
	err := errors.Join(
		d.withdraw(p),
		end(),
		d.publish(func() { d.listed = without(d.listed, p) }),
		os.RemoveAll(d.volume(p)),
	)
	if err != nil {
		return fmt.Errorf("stop %s: %w", p.name, err)
	}
	return nil
}

// call returns the line with which a copy answers a request.
func (d *deployment) call(ctx context.Context, p *pod, method, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%s:8080%s", p.addr, path), nil)
	if err != nil {
		return "", err
	}
	resp, err := d.client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	line := strings.TrimSpace(string(body))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(line)
	}
	return line, err
}
