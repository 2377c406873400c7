package helpers

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

const (
	members      = 3
	startTimeout = 2 * time.Minute
	// callTimeout fails a workload in which a caller starves.
	callTimeout = time.Minute
)

// A ring is three plugins on disk. This process is the host of each.
type ring struct {
	hosts []*plugin.Client
	// roundTrip is the delay between two members.
	roundTrip time.Duration
}

// host returns the store of a caller. The callers are dealt to the hosts in turn.
func (r *ring) host(caller int) backend.Store { return r.hosts[caller%len(r.hosts)] }

// withRing starts a ring, calls f, and removes the ring.
func withRing(ctx context.Context, binary string, roundTrip time.Duration, f func(*ring) error) error {
	return suite.WithTempDir(func(dir string) (err error) {
		places, err := cluster.New(cluster.Config{Binary: binary, Dir: dir, Members: members, Proxied: roundTrip > 0})
		if err != nil {
			return err
		}
		r := &ring{roundTrip: roundTrip}
		defer func() {
			r.close()
			err = errors.Join(err, places.Close())
		}()
		if err := r.start(ctx, binary, places); err != nil {
			return err
		}
		return f(r)
	})
}

func (r *ring) start(ctx context.Context, binary string, places *cluster.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for _, m := range places.Members {
		settings := suite.PluginSettings(places, m)
		settings["profile"] = "lan"
		host, err := plugin.Open(ctx, plugin.Config{Path: binary, Configuration: settings, StartTimeout: startTimeout})
		if err != nil {
			return err
		}
		m.Attach(host.PID())
		r.hosts = append(r.hosts, host)
	}
	if r.roundTrip > 0 {
		for i, a := range places.Members {
			for _, b := range places.Members[:i] {
				places.Network.DelayBetween(a, b, r.roundTrip/2)
			}
		}
	}
	for _, host := range r.hosts {
		if err := process.Wait(ctx, "a plugin to be ready", host.Ready); err != nil {
			return err
		}
	}
	return nil
}

// close stops all plugins at once. Close may object that this takes the quorum, which is of no further use.
func (r *ring) close() {
	var closing sync.WaitGroup
	for _, host := range r.hosts {
		closing.Go(func() { _ = host.Close() })
	}
	closing.Wait()
}
