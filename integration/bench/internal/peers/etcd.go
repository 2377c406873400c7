package peers

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/etcd"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// startEtcd starts etcd, with clients that use gRPC or the JSON gateway.
func startEtcd(ctx context.Context, cfg systemConfig, grpc bool) (_ *system, err error) {
	clients, err := process.FreeAddrs(cfg.members)
	if err != nil {
		return nil, err
	}
	peers, err := process.FreeAddrs(cfg.members)
	if err != nil {
		return nil, err
	}
	var all []etcd.Member
	for i, peer := range peers {
		name := fmt.Sprint("m", i)
		all = append(all, etcd.Member{Name: name, DataDir: filepath.Join(cfg.dir, name), ClientAddr: clients[i], PeerAddr: peer, AdvertisedAddr: peer})
	}
	s := &servers{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	for _, m := range all {
		if err := s.start(cfg.dir, m.Name, m.Args(all)...); err != nil {
			return nil, err
		}
	}
	store := kv.NewEtcdHTTP(clients)
	if grpc {
		if store, err = kv.NewEtcd(clients); err != nil {
			return nil, err
		}
	}
	if err := s.waitServing(ctx, "etcd", store); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return &system{
		members: s.members, runJob: runLocally(store),
		victim: func(ctx context.Context) (int, error) { return etcd.Leader(ctx, clients) },
		close:  func() error { return errors.Join(store.Close(), s.close()) },
	}, nil
}
