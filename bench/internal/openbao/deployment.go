package openbao

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/integration/cluster"
	"github.com/chord-plugin/chord-plugin/plugin"
)

const (
	members = 3
	// startTimeout is how long a ring may take to start, even on a busy machine.
	startTimeout = 3 * time.Minute
	// gossipProfile is the ring's default everywhere but on loopback, and tolerates the delay.
	gossipProfile = "lan"
)

// A deployment is a ring whose first member is the active server's plugin. The others are agents.
type deployment struct {
	cluster *cluster.Cluster
	counter *counter
	server  *server
}

// withDeployment starts a ring, prepares the workloads and calls f. A proxied ring can be delayed.
func (b *bench) withDeployment(ctx context.Context, proxied bool, f func(*deployment) error) error {
	return suite.WithTempDir(func(dir string) (err error) {
		c, err := cluster.New(cluster.Config{Binary: b.binary, Dir: dir, Members: members, Proxied: proxied, Args: []string{"-profile", gossipProfile}, Patience: startTimeout})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		client, err := startMembers(ctx, b.binary, c)
		if err != nil {
			return err
		}
		d := &deployment{cluster: c, counter: &counter{Client: client}}
		store, err := hosting.New(d.counter, map[string]string{"standby_reads": fmt.Sprint(b.standbyReads)}, nil)
		if err != nil {
			return errors.Join(err, client.Close())
		}
		defer func() { err = errors.Join(err, store.Close()) }()
		for _, agent := range c.Members[1:] {
			if err := agent.WaitAlive(ctx, members); err != nil {
				return err
			}
		}
		if d.server, err = activate(ctx, store); err != nil {
			return err
		}
		for _, w := range b.workloads {
			if err := w.prepare(d.server, ctx); err != nil {
				return fmt.Errorf("prepare %s: %w", w.title, err)
			}
		}
		return f(d)
	})
}

// startMembers starts the agents, and a plugin in the place of the first member.
func startMembers(ctx context.Context, binary string, c *cluster.Cluster) (*plugin.Client, error) {
	var seeds []string
	for _, agent := range c.Members[1:] {
		if err := agent.Start(); err != nil {
			return nil, err
		}
		gossip, _ := agent.Advertised()
		seeds = append(seeds, gossip)
	}
	m := c.Members[0]
	gossip, mesh := m.Advertised()
	client, err := plugin.Open(ctx, plugin.Config{Path: binary, StartTimeout: startTimeout, Configuration: map[string]string{
		"name": m.Name, "data_dir": m.DataDir, "profile": gossipProfile, "expect": fmt.Sprint(members), "seeds": strings.Join(seeds, ","),
		"gossip_addr": m.GossipAddr, "gossip_advertise": gossip, "mesh_addr": m.MeshAddr, "mesh_advertise": mesh,
	}})
	if err == nil && c.Network != nil {
		m.Attach(client.PID())
	}
	return client, err
}

// delay sets the one-way delay between any two members.
func (d *deployment) delay(oneWay time.Duration) {
	for i, a := range d.cluster.Members {
		for _, b := range d.cluster.Members[:i] {
			d.cluster.Network.DelayBetween(a, b, oneWay)
		}
	}
}

// pids returns the process IDs of the members.
func (d *deployment) pids() []int { return append(d.cluster.PIDs()[1:], d.counter.PID()) }
