package ringtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Node is the core and the replica of one node.
type Node struct {
	Core    *core.Core
	Replica *replica.Replica
}

// Options describe a ring.
type Options struct {
	// Members is the number of members, which are named m0, m1 and so on and keep their data in memory.
	Members int
	// Clients is the number of clients, which follow the members in the result of Open.
	Clients int
	// Wall, if not nil, replaces the wall clock of all nodes.
	Wall func() time.Time
	// Txns configures the transaction coordinators.
	Txns txn.Config
}

// Open starts a ring in epoch 1 and closes it when the test ends. It calls attach for each node before
// the mesh starts, so that attach can register RPC handlers, and returns what attach returned.
func Open[N any](t testing.TB, opts Options, attach func(*Node) N) []N {
	t.Helper()
	conf := &ring.Configuration{RingID: ring.RingID(fmt.Sprintf("%032x", rand.Uint64())), Epoch: 1, Level: ring.Level}
	conf.New.Replicas = ring.MaxReplicas
	var nodes []*Node
	var attached []N
	var seeds []string
	for i := range opts.Members + opts.Clients {
		role := mesh.RoleMember
		if i >= opts.Members {
			role = mesh.RoleClient
		}
		n := newNode(t, fmt.Sprint("m", i), role, &opts)
		nodes, attached = append(nodes, n), append(attached, attach(n))
		n.listen(t, seeds)
		seeds = []string{nodes[0].Core.Gossip.Self().GossipAddr}
		if role == mesh.RoleMember {
			conf.New.Members = append(conf.New.Members, ring.Member{ID: n.Core.ID, Name: n.Core.Name, Addr: n.Core.Mesh.Advertised(), Tokens: ring.DefaultTokens})
		}
	}
	conf.Sort()
	for _, n := range nodes {
		n.activate(t, conf)
	}
	for _, n := range nodes {
		for _, m := range conf.New.Members {
			Eventually(t, func() bool { return m.ID == n.Core.ID || n.Core.Mesh.Connected(m.ID.Node()) }, "%s connects to %s", n.Core.Name, m.Name)
		}
	}
	return attached
}

func newNode(t testing.TB, name string, role mesh.Role, opts *Options) *Node {
	t.Helper()
	cfg := core.Config{
		Name: name, Role: role, Memory: true, Level: ring.Level, MaxClockDrift: register.DefaultMaxDrift,
		Limits: backend.Limits{MaxKeySize: backend.DefaultMaxKeySize, MaxValueSize: core.ValueSizeLimit}, Log: Logger(name),
		NewRemovedError: errors.New,
	}
	cfg.Wall, cfg.Network = opts.Wall, Network(t, name)
	c := core.New(cfg)
	r, err := replica.New(c, replica.Options{Txns: opts.Txns})
	require.NoError(t, err)
	c.SetHooks(core.Hooks{OnReachable: r.SetReachable, OnFail: r.Close})
	r.SetHooks(replica.Hooks{OnReady: func(register.Ready) {}, OnBehind: func([]ring.Node) {}})
	n := &Node{Core: c, Replica: r}
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	defer c.MarkOpened()

	c.ID = ring.NodeID(fmt.Append(nil, name, rand.Uint64()))
	if role == mesh.RoleMember {
		c.Store, err = store.Open(store.Options{Memory: true, Logger: c.Log, OnFail: c.Fail})
		require.NoError(t, err)
		require.NoError(t, c.Store.MarkAdmitted())
		c.ID = ring.NodeID(c.Store.Identity().Node)
	}
	c.Mesh, err = mesh.New(mesh.Config{
		ID: c.ID, Name: name, Role: role, Level: ring.Level, RingLevel: ring.Level, BindAddr: "127.0.0.1:0",
		Env: c.Env, Logger: c.Log, OnPeer: c.Peers.OnConnection,
	})
	require.NoError(t, err)
	r.RegisterHandlers()
	return n
}

func (n *Node) listen(t testing.TB, seeds []string) {
	t.Helper()
	c := n.Core
	var err error
	c.Gossip, err = gossip.New(gossip.Config{
		Name: c.Name, ID: c.ID, Role: string(c.Role), Level: ring.Level, BindAddr: LoopbackAddr(), Seeds: seeds,
		MeshAddr: c.Mesh.Advertised(), Env: c.Env, Logger: c.Log, Silence: c.Peers.Silence, Events: c.Peers.OnGossip,
	})
	require.NoError(t, err)
	require.NoError(t, c.Mesh.Start())
}

func (n *Node) activate(t testing.TB, conf *ring.Configuration) {
	t.Helper()
	c := n.Core
	if c.Store != nil {
		require.NoError(t, c.Store.Install(conf))
	}
	st := c.NewState(conf)
	st.MarkPurged()
	require.NoError(t, n.Replica.OpenShards(st.Placement, nil))
	c.Mesh.SetLevel(conf.Level)
	c.SetInQuorum(true)
	c.SetState(st)
	c.Mesh.SetRing(conf.RingID, conf.Epoch)
	require.NoError(t, c.Gossip.SetRing(conf.RingID, conf.Epoch))
	c.MarkReady()
	c.Peers.Start()
}

// Close stops the node. It may be called more than once.
func (n *Node) Close() error {
	c := n.Core
	if first, _ := c.BeginClose(); !first {
		return nil
	}
	var errs []error
	if c.Gossip != nil {
		errs = append(errs, c.Gossip.Close())
	}
	if c.Mesh != nil {
		errs = append(errs, c.Mesh.Close())
	}
	c.Wait()
	n.Replica.Close()
	if c.Store != nil {
		errs = append(errs, c.Store.Close())
	}
	return errors.Join(errs...)
}

// Put stores a value and returns its modify index.
func (n *Node) Put(t testing.TB, key, value string) uint64 {
	t.Helper()
	res, err := n.Replica.Write(Within(t, Timeout), key, register.Change{Kind: register.Put, Data: []byte(value)})
	require.NoError(t, err)
	return res.Index
}

// Delete deletes a key.
func (n *Node) Delete(t testing.TB, key string) {
	t.Helper()
	_, err := n.Replica.Write(Within(t, Timeout), key, register.Change{Kind: register.Delete})
	require.NoError(t, err)
}

// Get returns the value of a key, or "" if the key does not exist.
func (n *Node) Get(t testing.TB, key string) string {
	t.Helper()
	v, err := n.Replica.ReadCommitted(Within(t, Timeout), key, false)
	require.NoError(t, err)
	return string(v.Data)
}

// Fill stores each key's name as its value, many keys at a time.
func (n *Node) Fill(t testing.TB, keys []string) {
	t.Helper()
	ctx := Within(t, Timeout)
	require.NoError(t, core.ForEach(len(keys), func(i int) error {
		_, err := n.Replica.Write(ctx, keys[i], register.Change{Kind: register.Put, Data: []byte(keys[i])})
		return err
	}))
}

// SetAll stores a value under all keys in one transaction.
func (n *Node) SetAll(ctx context.Context, value string, keys ...string) ([]txn.Result, error) {
	ops := make([]txn.Op, len(keys))
	for i, key := range keys {
		ops[i] = txn.Op{Verb: txn.Set, Key: key, Data: []byte(value)}
	}
	return n.Replica.Coordinator().Run(n.Replica.Registers(ctx), ops)
}
