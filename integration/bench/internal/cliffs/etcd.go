package cliffs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/etcd"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// cluster is an etcd cluster whose first member is the leader. Leases take the place of sessions.
type cluster struct {
	members   []etcd.Member
	addrs     []string
	processes []*process.Process // the first ones of members
	clients   []*clientv3.Client
}

func newEtcd(dir string, members int) (*cluster, error) {
	addrs, err := process.FreeAddrs(2 * members)
	if err != nil {
		return nil, err
	}
	c := &cluster{addrs: addrs[:members]}
	for i, peer := range addrs[members:] {
		name := fmt.Sprint("m", i)
		c.members = append(c.members, etcd.Member{Name: name, DataDir: filepath.Join(dir, name), ClientAddr: addrs[i], PeerAddr: peer, AdvertisedAddr: peer})
	}
	return c, nil
}

func (c *cluster) start(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	for _, m := range c.members[len(c.processes):] {
		p, err := process.Start(process.Config{Path: self, Args: m.Args(c.members), Env: process.MinimalEnv(m.DataDir), LogFile: m.DataDir + ".log"})
		if err != nil {
			return err
		}
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.ClientAddr}, Logger: zap.NewNop()})
		if err != nil {
			return errors.Join(err, p.Kill())
		}
		c.processes, c.clients = append(c.processes, p), append(c.clients, client)
	}
	if err := awaitServing(ctx, c, len(c.clients)); err != nil {
		return err
	}
	return process.Wait(ctx, "the first member to lead", func(ctx context.Context) error { return etcd.Promote(ctx, c.addrs) })
}

func (c *cluster) stopLast() error {
	last := len(c.processes) - 1
	err := errors.Join(c.clients[last].Close(), c.processes[last].Kill())
	c.processes, c.clients = c.processes[:last], c.clients[:last]
	return err
}

func (c *cluster) close() (err error) {
	for len(c.processes) > 0 {
		err = errors.Join(err, c.stopLast())
	}
	return err
}

func (c *cluster) pids() (pids []int) {
	for _, p := range c.processes {
		pids = append(pids, p.PID())
	}
	return pids
}

// set gives all keys one lease.
func (c *cluster) set(ctx context.Context, node int, ttl time.Duration, keys ...string) (err error) {
	lease := &clientv3.LeaseGrantResponse{}
	if ttl > 0 {
		if lease, err = c.clients[node].Grant(ctx, int64(ttl.Seconds())); err != nil {
			return err
		}
	}
	var ops []clientv3.Op
	for _, key := range keys {
		ops = append(ops, clientv3.OpPut(key, string(newValue()), clientv3.WithLease(lease.ID)))
	}
	_, err = c.clients[node].Txn(ctx).Then(ops...).Commit()
	return err
}

func (c *cluster) remove(ctx context.Context, keys ...string) error {
	var ops []clientv3.Op
	for _, key := range keys {
		ops = append(ops, clientv3.OpDelete(key))
	}
	_, err := c.clients[0].Txn(ctx).Then(ops...).Commit()
	return err
}

func (c *cluster) count(ctx context.Context, prefix string) (int, error) {
	got, err := c.clients[0].Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return 0, err
	}
	return len(got.Kvs), nil
}

func (c *cluster) has(ctx context.Context, node int, key string) (bool, error) {
	got, err := c.clients[node].Get(ctx, key, clientv3.WithSerializable())
	return err == nil && len(got.Kvs) > 0, err
}

func (c *cluster) hold(ctx context.Context, key string, ttl time.Duration) (*lock, error) {
	client := c.clients[0]
	lease, err := client.Grant(ctx, int64(ttl.Seconds()))
	if err != nil {
		return nil, err
	}
	_, err = client.Put(ctx, key, "", clientv3.WithLease(lease.ID))
	return &lock{
		renew: func(ctx context.Context) error {
			_, err := client.KeepAliveOnce(ctx, lease.ID)
			return err
		},
		put: func(ctx context.Context, data string) error {
			done, err := client.Txn(ctx).If(clientv3.Compare(clientv3.LeaseValue(key), "=", lease.ID)).Then(clientv3.OpPut(data, string(newValue()))).Commit()
			if err == nil && !done.Succeeded {
				err = errors.New("the lock is lost")
			}
			return err
		},
	}, err
}
