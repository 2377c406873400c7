package peers

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// maxHTTPValueSize raises the agents' limit, because the 1 MiB values exceed the default.
const maxHTTPValueSize = 2 << 20

// gossipProfile is the ring's default on real networks, which the other systems' defaults are also tuned
// for. The loopback default would gossip five times as often.
const gossipProfile = "lan"

// startAgents starts a ring of agents that clients reach through Consul's API.
func startAgents(ctx context.Context, cfg systemConfig) (*system, error) {
	ring, err := cluster.New(cluster.Config{
		Binary: cfg.binary, Dir: cfg.dir, Members: cfg.members, Patience: startTimeout,
		Args: []string{"-http-max-value-size", fmt.Sprint(maxHTTPValueSize), "-profile", gossipProfile},
	})
	if err != nil {
		return nil, err
	}
	if err := ring.Start(ctx); err != nil {
		return nil, errors.Join(err, ring.Close())
	}
	var addrs []string
	s := &system{victim: lastMember(cfg.members), profileAddr: ring.Members[0].HTTPAddr}
	for _, m := range ring.Members {
		addrs = append(addrs, m.HTTPAddr)
		s.members = append(s.members, member{m.PID(), m.DataDir})
	}
	store := kv.NewConsul(addrs)
	s.runJob = runLocally(store)
	s.close = func() error { return errors.Join(store.Close(), ring.Close()) }
	return s, nil
}

// ringSettings returns the settings for each node of a new ring.
func ringSettings(cfg systemConfig) ([]map[string]string, error) {
	gossip, err := process.FreeAddrs(cfg.members)
	if err != nil {
		return nil, err
	}
	mesh, err := process.FreeAddrs(cfg.members)
	if err != nil {
		return nil, err
	}
	var all []map[string]string
	for i := range cfg.members {
		name := fmt.Sprint("m", i)
		all = append(all, map[string]string{
			"name": name, "data_dir": filepath.Join(cfg.dir, name), "gossip_addr": gossip[i], "mesh_addr": mesh[i], "profile": gossipProfile,
			"expect": fmt.Sprint(cfg.members), "seeds": strings.Join(slices.Delete(slices.Clone(gossip), i, i+1), ","),
		})
	}
	return all, nil
}

// waitAlive waits until a node is serving and sees all members as alive.
func waitAlive(ctx context.Context, node interface {
	Status(context.Context) (*ringadmin.Status, error)
}, members int) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return process.Wait(ctx, "a node to serve", func(ctx context.Context) error {
		s, err := node.Status(ctx)
		if err == nil && (s.State != "serving" || s.Alive != members) {
			err = fmt.Errorf("state is %q with %d of %d members alive: %s", s.State, s.Alive, members, s.Reason)
		}
		return err
	})
}

// startPlugins loads a ring of plugins into this process, as hosts do.
func startPlugins(ctx context.Context, cfg systemConfig) (_ *system, err error) {
	settings, err := ringSettings(cfg)
	if err != nil {
		return nil, err
	}
	if cfg.profiled {
		if settings[0]["http_addr"], err = process.FreeAddr(); err != nil {
			return nil, err
		}
	}
	opened := make([]*plugin.Client, cfg.members)
	errs := make([]error, cfg.members)
	var wg sync.WaitGroup
	for i, s := range settings {
		wg.Go(func() {
			opened[i], errs[i] = plugin.Open(ctx, plugin.Config{Path: cfg.binary, Configuration: s, StartTimeout: startTimeout})
		})
	}
	wg.Wait()
	s := &system{victim: lastMember(cfg.members), profileAddr: settings[0]["http_addr"]}
	var members []kv.Ring
	for i, c := range opened {
		if errs[i] == nil {
			members = append(members, c)
			s.members = append(s.members, member{c.PID(), settings[i]["data_dir"]})
		}
	}
	store := kv.NewRing(members...)
	err = errors.Join(errs...)
	for i := 0; err == nil && i < len(opened); i++ {
		err = waitAlive(ctx, opened[i], cfg.members)
	}
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	s.runJob, s.close = runLocally(store), store.Close
	return s, nil
}
