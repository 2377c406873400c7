package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// hostEnv makes the test binary run as a host that competes to be the active one. Its value is the storage
// stanza as JSON.
const hostEnv = "INTEGRATION_HOST"

// activeLock is the lock that the active host holds.
const activeLock = "core/lock"

// runHost holds the lock whenever it can, and prints each change, until standard input is closed.
func runHost(stanza string) error {
	config := map[string]string{}
	if err := json.Unmarshal([]byte(stanza), &config); err != nil {
		return err
	}
	s, err := hosting.Open(config, nil)
	if err != nil {
		return err
	}
	stop := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // until the parent closes the pipe or exits
		close(stop)
	}()
	fmt.Println("opened")
	for {
		l := s.NewLock(activeLock, config["name"])
		lost, err := l.Lock(stop)
		if lost == nil {
			return errors.Join(err, s.Close())
		}
		err = s.Put(context.Background(), "active", []byte(config["name"]), false)
		fmt.Println("holds", err == nil)
		select {
		case <-lost:
			fmt.Println("lost")
		case <-stop:
			return errors.Join(l.Unlock(), s.Close())
		}
	}
}

// startHosts starts three hosts whose plugins form a ring, and whose sessions have the given TTL.
func startHosts(t *testing.T, ttl time.Duration) (*ring, map[string]*holder) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	r := &ring{t: t, ctx: ctx}
	var seeds []string
	for range 3 {
		addr, err := process.FreeAddr()
		r.must(err)
		seeds = append(seeds, addr)
	}
	dir := t.TempDir()
	hosts := map[string]*holder{}
	for i, addr := range seeds {
		name := fmt.Sprint("host-", i)
		stanza, err := json.Marshal(map[string]string{
			"plugin_path": binary, "name": name, "data_dir": filepath.Join(dir, name), "gossip_addr": addr, "seeds": strings.Join(seeds, ","), "expect": "3",
			"session_ttl": ttl.String(),
		})
		r.must(err)
		hosts[name] = r.startHolder(hostEnv + "=" + string(stanza))
	}
	for _, h := range hosts {
		h.until("opened")
	}
	return r, hosts
}

// TestActiveHostDies checks that a failover does not wait for the TTL, which outlasts the test. If the active
// host is killed, its plugin releases the lock and another host acquires it. If the plugin is killed, the
// same host or another acquires the lock again.
func TestActiveHostDies(t *testing.T) {
	t.Parallel()
	r, hosts := startHosts(t, time.Hour)
	active := r.nextActive(hosts, "")

	start := time.Now()
	plugin := pluginOf(t, hosts[active].pid)
	r.must(syscall.Kill(hosts[active].pid, syscall.SIGKILL))
	killed := active
	active = r.nextActive(hosts, killed)
	t.Logf("%s is active %v after the SIGKILL of %s", active, time.Since(start).Round(time.Millisecond), killed)
	require.Eventually(t, func() bool { return syscall.Kill(plugin, 0) != nil }, testTimeout, 10*time.Millisecond, "the plugin is still running")
	delete(hosts, killed)

	start = time.Now()
	r.must(syscall.Kill(pluginOf(t, hosts[active].pid), syscall.SIGKILL))
	hosts[active].until("lost")
	again := r.nextActive(hosts, "")
	t.Logf("%s is active %v after the SIGKILL of the plugin of %s", again, time.Since(start).Round(time.Millisecond), active)

	// In an orderly shutdown, the last host would wait for a quorum to release its lock.
	for _, h := range hosts {
		r.must(process.Freeze(h.pid)) // so that it starts no new plugin
		r.must(syscall.Kill(pluginOf(t, h.pid), syscall.SIGKILL))
		r.must(syscall.Kill(h.pid, syscall.SIGKILL))
	}
}

// TestActiveHostFreezes checks that a frozen host keeps the lock for the TTL, because that cannot be
// distinguished from a lost connection.
func TestActiveHostFreezes(t *testing.T) {
	t.Parallel()
	r, hosts := startHosts(t, backend.MinTTL)
	frozen := r.nextActive(hosts, "")
	start := time.Now()
	r.must(process.Freeze(hosts[frozen].pid))
	active := r.nextActive(hosts, frozen)
	t.Logf("%s is active %v after the SIGSTOP of %s", active, time.Since(start).Round(time.Millisecond), frozen)
	require.Greater(t, time.Since(start), backend.MinTTL/2, "a frozen host may resume, and renewed its session at most a third of the TTL earlier")
	hosts[frozen].thaw()
	hosts[frozen].until("lost")
}

// nextActive waits until a host other than without reports that it holds the lock and can write.
func (r *ring) nextActive(hosts map[string]*holder, without string) string {
	r.t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		for name, h := range hosts {
			if name == without {
				continue
			}
			select {
			case line, ok := <-h.lines:
				require.True(r.t, ok, "%s exited", name)
				require.Equal(r.t, "holds true", line, name)
				return name
			default:
			}
		}
		select {
		case <-tick.C:
		case <-r.ctx.Done():
			r.t.Fatal("no host is active")
		}
	}
}

// pluginOf returns the process ID of a host's plugin.
func pluginOf(t *testing.T, host int) int {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", host)) // children are listed under the thread that started them
	require.NoError(t, err)
	for _, thread := range threads {
		text, err := os.ReadFile(thread)
		if err != nil {
			continue // the thread has exited
		}
		for field := range strings.FieldsSeq(string(text)) {
			pid, err := strconv.Atoi(field)
			require.NoError(t, err)
			return pid
		}
	}
	t.Fatalf("host %d has no plugin", host)
	return 0
}
