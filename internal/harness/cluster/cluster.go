package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// DefaultPatience is the default timeout for a member to start serving.
const DefaultPatience = 20 * time.Second

// maxMembers limits how many agents run on one machine.
const maxMembers = 100

// Config describes the ring to run.
type Config struct {
	// Binary is the chord-plugin binary. Required.
	Binary string
	// Dir holds a data directory and a log file for each member. It must exist, and the caller removes it.
	// Required.
	Dir string
	// Members is the number of members, from 1 to 100. They are named a to z, then a1 to z1, and so on.
	Members int
	// Founders is how many members, counted from the first, bootstrap the ring. The others join when they
	// are started. Default: all.
	Founders int
	// Zones are assigned to the members in turn, so that three zones and nine members give 3+3+3. Default:
	// no zones.
	Zones []string
	// Proxied routes traffic between members through a Network, so that it can be partitioned. It requires
	// Linux, or lsof.
	Proxied bool
	// Args are extra arguments for every agent. Default: none.
	Args []string
	// Patience is the timeout for a member to reach an awaited state. Default: DefaultPatience.
	Patience time.Duration
}

// Cluster is a ring of agents.
type Cluster struct {
	// Members lists the current and potential members of the ring, in order of creation.
	Members []*Member
	// Network connects the members. It is nil unless Config.Proxied is set.
	Network *Network

	cfg   Config
	close func() error
}

// New prepares a ring without starting any process. The caller must close it.
func New(cfg Config) (_ *Cluster, err error) {
	if cfg.Members < 1 || cfg.Members > maxMembers {
		return nil, fmt.Errorf("cluster: invalid number of members %d: must be 1 to %d", cfg.Members, maxMembers)
	}
	if cfg.Founders == 0 {
		cfg.Founders = cfg.Members
	}
	if cfg.Founders < 0 || cfg.Founders > cfg.Members {
		return nil, fmt.Errorf("cluster: invalid number of founders %d for %d members", cfg.Founders, cfg.Members)
	}
	if cfg.Patience == 0 {
		cfg.Patience = DefaultPatience
	}
	c := &Cluster{cfg: cfg}
	c.close = sync.OnceValue(c.closeAll)
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	for i := range cfg.Members {
		m := &Member{Name: string(rune('a' + i%26)), cluster: c, founder: i < cfg.Founders}
		if i >= 26 {
			m.Name += fmt.Sprint(i / 26)
		}
		if len(cfg.Zones) > 0 {
			m.Zone = cfg.Zones[i%len(cfg.Zones)]
		}
		m.DataDir = filepath.Join(cfg.Dir, m.Name)
		m.LogFile = filepath.Join(cfg.Dir, m.Name+".log")
		for _, addr := range []*string{&m.HTTPAddr, &m.GossipAddr, &m.MeshAddr} {
			if *addr, err = process.FreeAddr(); err != nil {
				return nil, fmt.Errorf("cluster: %w", err)
			}
		}
		if m.log, err = process.OpenLog(m.LogFile); err != nil {
			return nil, fmt.Errorf("cluster: %w", err)
		}
		c.Members = append(c.Members, m)
	}
	if cfg.Proxied {
		if c.Network, err = newNetwork(c.Members); err != nil {
			return nil, fmt.Errorf("cluster: %w", err)
		}
	}
	return c, nil
}

// Founders returns the members that bootstrap the ring.
func (c *Cluster) Founders() []*Member { return c.Members[:c.cfg.Founders] }

// Start starts the founders that are not running, then calls WaitAlive.
func (c *Cluster) Start(ctx context.Context) error {
	for _, m := range c.Founders() {
		if !m.Running() {
			if err := m.Start(); err != nil {
				return err
			}
		}
	}
	return c.WaitAlive(ctx)
}

// WaitAlive waits until every founder is serving and sees all founders as alive.
func (c *Cluster) WaitAlive(ctx context.Context) error {
	for _, m := range c.Founders() {
		if err := m.WaitAlive(ctx, c.cfg.Founders); err != nil {
			return err
		}
	}
	return nil
}

// Seeds returns the gossip addresses through which a new node joins the ring.
func (c *Cluster) Seeds() []string {
	var seeds []string
	for _, m := range c.Members {
		seeds = append(seeds, m.advertiseAddr())
	}
	return seeds
}

// PIDs returns the process IDs of all members, in the order of Members.
func (c *Cluster) PIDs() []int {
	var pids []int
	for _, m := range c.Members {
		pids = append(pids, m.PID())
	}
	return pids
}

// Close stops all members concurrently with SIGTERM. It fails if a member does not exit cleanly, or has
// exited unexpectedly before. Close is idempotent.
func (c *Cluster) Close() error { return c.close() }

func (c *Cluster) closeAll() error {
	errs := make([]error, len(c.Members))
	var wg sync.WaitGroup
	for i, m := range c.Members {
		wg.Go(func() { errs[i] = m.close() })
	}
	wg.Wait()
	if c.Network != nil {
		c.Network.proxies.Close()
	}
	return errors.Join(errs...)
}
