package distance

import (
	"context"
	"errors"
	"os"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/etcd"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// gossipProfile is the ring's default everywhere but on loopback.
const gossipProfile = "lan"

// system is one of the stores that are compared.
type system struct {
	label
	// start starts a process in the place of m, without waiting for the other members.
	start func(ctx context.Context, binary string, c *cluster.Cluster, m *cluster.Member) (*member, error)
	// hasLeader is set for etcd.
	hasLeader bool
}

var systems = []system{
	{label{"ring-http", "ring, HTTP"}, startAgent, false},
	{label{"ring-plugin", "ring, plugin"}, startPlugin, false},
	{label{"etcd", "etcd"}, startEtcd, true},
}

// member is a running member of any system.
type member struct {
	// store is a client that uses only this member, without a delay.
	store kv.Store
	// status is nil for etcd.
	status func(context.Context) (*ringadmin.Status, error)
	// kill ends the process with SIGKILL, unless it has already ended.
	kill func() error
}

func startAgent(_ context.Context, _ string, _ *cluster.Cluster, m *cluster.Member) (*member, error) {
	m.ExtraArgs = []string{"-profile", gossipProfile}
	if err := m.Start(); err != nil {
		return nil, err
	}
	return &member{store: kv.NewConsul([]string{m.HTTPAddr}), status: m.Status, kill: func() error {
		if !m.Running() {
			return nil
		}
		return m.Kill()
	}}, nil
}

func startPlugin(ctx context.Context, binary string, c *cluster.Cluster, m *cluster.Member) (*member, error) {
	settings := suite.PluginSettings(c, m)
	settings["profile"] = gossipProfile
	client, err := plugin.Open(ctx, plugin.Config{Path: binary, Configuration: settings, StartTimeout: settleTimeout})
	if err != nil {
		return nil, err
	}
	m.Attach(client.PID())
	return &member{store: kv.NewRing(client), status: client.Status, kill: func() error {
		select {
		case <-client.Done():
			return nil
		default:
		}
		p, err := os.FindProcess(client.PID())
		if err != nil {
			return err
		}
		if err := p.Kill(); err != nil {
			return err
		}
		<-client.Done()
		return nil
	}}, nil
}

func startEtcd(_ context.Context, _ string, c *cluster.Cluster, m *cluster.Member) (*member, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	var all []etcd.Member
	for _, peer := range c.Members {
		all = append(all, etcdMember(peer))
	}
	store, err := kv.NewEtcd([]string{m.HTTPAddr})
	if err != nil {
		return nil, err
	}
	p, err := process.Start(process.Config{
		Path: self, Args: etcdMember(m).Args(all), Env: process.MinimalEnv(m.DataDir), LogFile: m.DataDir + ".etcd.log",
	})
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	m.Attach(p.PID())
	return &member{store: store, kill: p.Kill}, nil
}

// etcdMember gives etcd the addresses of m, so that its peers reach it through the proxy of the mesh.
func etcdMember(m *cluster.Member) etcd.Member {
	_, mesh := m.Advertised()
	return etcd.Member{Name: m.Name, DataDir: m.DataDir, ClientAddr: m.HTTPAddr, PeerAddr: m.MeshAddr, AdvertisedAddr: mesh}
}
