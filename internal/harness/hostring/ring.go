// Package hostring runs rings of real processes in which hosts' plugins are members. The tests of the
// adapters use it.
//
// This package serves the project's own tests, and is not for users.
package hostring

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	// Size is the number of members in a ring.
	Size = 5
	// timeout bounds the start of a ring and each request to it.
	timeout = time.Minute
)

// Ring is a ring of Size processes on loopback, with their data on disk. Agents and hosts' plugins
// bootstrap it together.
type Ring struct {
	*cluster.Cluster
	t      testing.TB
	binary string
	dir    string
}

// Host is the value that an adapter's factory returns.
type Host interface{ Close() error }

// Start starts a ring that includes the plugins of 1 to 4 hosts. It calls open, the adapter's factory, with
// each host's stanza and returns the results. The test's cleanup stops everything, and logs the end of the
// agents' logs if the test failed.
func Start[H any](t *testing.T, binary string, hosts int, open func(map[string]string, hclog.Logger) (H, error)) (*Ring, []H) {
	t.Helper()
	r := &Ring{t: t, binary: binary, dir: t.TempDir()}
	var err error
	r.Cluster, err = cluster.New(cluster.Config{Binary: binary, Dir: r.dir, Members: Size - hosts, Args: []string{"-expect", fmt.Sprint(Size)}})
	require.NoError(t, err)
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			for _, m := range r.Members {
				t.Logf("end of the log of %s:\n%s", m.Name, m.Tail(40))
			}
		}
	})
	for _, m := range r.Members {
		require.NoError(t, m.Start())
	}
	var all []H
	for i := range hosts {
		name := fmt.Sprint("host-", i)
		h, err := open(map[string]string{
			"plugin_path": binary, "name": name, "data_dir": filepath.Join(r.dir, name),
			"seeds": strings.Join(r.Seeds(), ","), "expect": fmt.Sprint(Size),
		}, hclog.New(&hclog.LoggerOptions{Name: name, Output: t.Output(), Level: hclog.Error}))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, any(h).(Host).Close()) })
		all = append(all, h)
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for _, m := range r.Members {
		require.NoError(t, m.WaitAlive(ctx, Size))
	}
	return r, all
}

// KillAt returns a function that kills an agent with SIGKILL on its nth call, counting from 1. The test
// fails if there are fewer than n calls.
func (r *Ring) KillAt(n int64) (count func()) {
	var calls atomic.Int64
	victim, start := r.Members[len(r.Members)-1], time.Now()
	r.t.Cleanup(func() {
		if calls.Load() < n {
			r.t.Errorf("expected to kill a member at operation %d, but only %d operations ran", n, calls.Load())
		}
	})
	return func() {
		if calls.Add(1) != n {
			return
		}
		if err := victim.Kill(); err != nil {
			r.t.Errorf("kill a member: %v", err)
		}
		r.t.Logf("member %s was killed at operation %d, after %v", victim.Name, n, time.Since(start).Round(time.Millisecond))
	}
}

// Suite runs an SDK's test suite twice, each time on a new ring: once with all members up, and once with a
// member killed at the nth call to count. It logs the duration of each run.
func Suite[H any](t *testing.T, binary string, hosts int, open func(map[string]string, hclog.Logger) (H, error), n int64, run func(t *testing.T, hosts []H, count func())) {
	for _, kill := range []bool{false, true} {
		name := "five members"
		if kill {
			name = "one member killed"
		}
		t.Run(name, func(t *testing.T) {
			r, all := Start(t, binary, hosts, open)
			count := func() {}
			if kill {
				count = r.KillAt(n)
			}
			start := time.Now()
			run(t, all, count)
			t.Logf("took %v", time.Since(start).Round(time.Millisecond))
		})
	}
}
