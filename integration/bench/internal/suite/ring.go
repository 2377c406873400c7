package suite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// WithTempDir calls f with a new directory, and removes the directory afterward.
func WithTempDir(f func(dir string) error) error {
	dir, err := os.MkdirTemp("", "chord-bench-")
	if err != nil {
		return err
	}
	return errors.Join(f(dir), os.RemoveAll(dir))
}

// Ring is a running ring of agents.
type Ring struct {
	*cluster.Cluster
	// Clients has an HTTP client for each founder.
	Clients []*httpapi.Client
}

// WithRing starts a ring of agents in a temporary directory and calls f. It then
// stops the ring and removes its data. cfg.Dir is ignored.
func WithRing(ctx context.Context, cfg cluster.Config, f func(*Ring) error) error {
	return WithTempDir(func(dir string) (err error) {
		cfg.Dir = dir
		ring := &Ring{}
		if ring.Cluster, err = cluster.New(cfg); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, ring.Close()) }()
		if err := ring.Start(ctx); err != nil {
			return err
		}
		for _, m := range ring.Founders() {
			client, err := m.Client()
			if err != nil {
				return err
			}
			ring.Clients = append(ring.Clients, client)
		}
		return f(ring)
	})
}

// PluginSettings returns the settings of a plugin that founds a ring in the place of member m.
func PluginSettings(c *cluster.Cluster, m *cluster.Member) map[string]string {
	gossip, mesh := m.Advertised()
	settings := map[string]string{
		"name": m.Name, "data_dir": m.DataDir, "expect": fmt.Sprint(len(c.Members)),
		"gossip_addr": m.GossipAddr, "gossip_advertise": gossip, "mesh_addr": m.MeshAddr, "mesh_advertise": mesh,
		"seeds": strings.Join(slices.DeleteFunc(c.Seeds(), func(seed string) bool { return seed == gossip }), ","),
	}
	if m.Zone != "" {
		settings["zone"] = m.Zone
	}
	return settings
}

// CPUDuring calls f and returns the CPU time that all members used meanwhile.
func (r *Ring) CPUDuring(f func()) (time.Duration, error) {
	before, err := process.TotalCPUTime(r.PIDs()...)
	if err != nil {
		return 0, err
	}
	f()
	after, err := process.TotalCPUTime(r.PIDs()...)
	return after - before, err
}
