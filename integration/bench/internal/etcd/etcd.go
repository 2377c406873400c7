// Package etcd runs the members of an etcd cluster as child processes of the benchmark program.
package etcd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdmain"
	"go.uber.org/zap"
)

const (
	// Module is the path of the module that provides the server.
	Module = "go.etcd.io/etcd/server/v3"
	// role is the first argument of a child process that runs etcd.
	role = "etcd-member"
	// quota is the largest storage quota that etcd's manual recommends. Large values would exhaust the
	// default.
	quota = 8 << 30
)

// Member describes one member of a cluster.
type Member struct {
	Name, DataDir string
	// ClientAddr and PeerAddr are its listen addresses. The other members dial AdvertisedAddr.
	ClientAddr, PeerAddr, AdvertisedAddr string
}

// Args returns the arguments that make the benchmark program run m, which is one of all. All settings
// except addresses, names and the quota are the defaults.
func (m Member) Args(all []Member) []string {
	var peers []string
	for _, peer := range all {
		peers = append(peers, peer.Name+"=http://"+peer.AdvertisedAddr)
	}
	return []string{
		role, "--name", m.Name, "--data-dir", m.DataDir,
		"--listen-client-urls", "http://" + m.ClientAddr, "--advertise-client-urls", "http://" + m.ClientAddr,
		"--listen-peer-urls", "http://" + m.PeerAddr, "--initial-advertise-peer-urls", "http://" + m.AdvertisedAddr,
		"--initial-cluster", strings.Join(peers, ","), "--quota-backend-bytes", fmt.Sprint(quota),
	}
}

// RunChild runs etcd's own main function if args come from Member.Args, and reports whether they do.
func RunChild(args []string) (isChild bool, err error) {
	if len(args) == 0 || args[0] != role {
		return false, nil
	}
	etcdmain.Main(args)
	return true, nil
}

// Leader returns the index of the leader among the client addresses of running members.
func Leader(ctx context.Context, addrs []string) (int, error) {
	for i, addr := range addrs {
		s, err := status(ctx, addr)
		if err != nil {
			return 0, err
		}
		if s.Leader == s.Header.MemberId {
			return i, nil
		}
	}
	return 0, errors.New("no etcd member reports being the leader")
}

// Promote makes the first of the members at addrs the leader.
func Promote(ctx context.Context, addrs []string) error {
	leader, err := Leader(ctx, addrs)
	if err != nil || leader == 0 {
		return err
	}
	first, err := status(ctx, addrs[0])
	if err != nil {
		return err
	}
	return withClient(addrs[leader], func(c *clientv3.Client) error {
		_, err := c.MoveLeader(ctx, first.Header.MemberId)
		return err
	})
}

func status(ctx context.Context, addr string) (s *clientv3.StatusResponse, err error) {
	err = withClient(addr, func(c *clientv3.Client) (err error) {
		s, err = c.Status(ctx, addr)
		return err
	})
	return s, err
}

func withClient(addr string, f func(*clientv3.Client) error) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // all calls have returned
	return f(c)
}
