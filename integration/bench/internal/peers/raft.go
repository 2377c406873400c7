package peers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/raftkv"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// startRaft starts the members of package raftkv. Clients talk only to the leader, so no request is
// forwarded.
func startRaft(ctx context.Context, cfg systemConfig) (_ *system, err error) {
	clients, err := process.FreeAddrs(cfg.members)
	if err != nil {
		return nil, err
	}
	peers, err := process.FreeAddrs(cfg.members)
	if err != nil {
		return nil, err
	}
	all := map[string]string{}
	for i, addr := range clients {
		all[addr] = peers[i]
	}
	s := &servers{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	for i, addr := range clients {
		name := fmt.Sprint("m", i)
		encoded, err := json.Marshal(raftkv.Config{Dir: filepath.Join(cfg.dir, name), HTTP: addr, Peers: all})
		if err != nil {
			return nil, err
		}
		if err := s.start(cfg.dir, name, roleRaft, string(encoded)); err != nil {
			return nil, err
		}
	}
	store, leads := kv.NewLedConsul(clients)
	if err := s.waitServing(ctx, "the Raft store", store); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return &system{
		members: s.members, runJob: runLocally(store), lockless: true,
		victim: func(ctx context.Context) (int, error) {
			addr, err := leads(ctx)
			return max(0, slices.Index(clients, addr)), err
		},
		close: func() error { return errors.Join(store.Close(), s.close()) },
	}, nil
}
