package barrier_test

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/bootstrap"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/membership"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// restartReplica returns a new replica on the member's store, in place of a restart.
func (m *member) restartReplica() *replica.Replica {
	m.Replica.Close()
	r, err := replica.New(m.Core, replica.Options{})
	require.NoError(m.t, err)
	m.t.Cleanup(r.Close)
	r.SetHooks(replica.Hooks{OnReady: func(register.Ready) {}})
	require.NoError(m.t, r.OpenShards(m.Core.State().Placement, nil))
	return r
}

func restartReopensVotes(t *testing.T) {
	m := openMember(t)
	m.storeVote()
	require.False(t, m.restartReplica().VotesQuiet(m.ctx, m.conf().Epoch, testPrefix))
}

func restartKeepsPromises(t *testing.T) {
	a, b := openPair(t)
	now := register.Timestamp(time.Now())
	a.prepare(b, now)
	require.GreaterOrEqual(t, boundOf(b.restartReplica()), now)
}

// starter is a member that has opened its data directory, and has no configuration yet. It stands in for its
// own replica, and stops when the shards would open.
type starter struct {
	membership.Replica
	core       *core.Core
	membership *membership.Reconfigurer
	fences     []register.FenceEntry // with which the shards would open
}

var errNoShards = errors.New("the test opens no shards")

func (s *starter) OpenShards(_ *ring.Placement, fences []register.FenceEntry) error {
	s.fences = fences
	return errNoShards
}

func start(t *testing.T, disk vfs.FS) *starter {
	cfg := core.Config{Name: "m0", Role: mesh.RoleMember, DataDir: "data", Level: ring.Level, Log: hclog.NewNullLogger()}
	cfg.FS = disk
	c := core.New(cfg)
	c.SetHooks(core.Hooks{OnFail: func() {}})
	defer c.MarkOpened()
	identity, err := bootstrap.Identify(c, bootstrap.Options{Expect: 1})
	require.NoError(t, err)
	c.Mesh, err = mesh.New(mesh.Config{ID: c.ID, Name: c.Name, Role: c.Role, Level: ring.Level, RingLevel: 1, BindAddr: "127.0.0.1:0"})
	require.NoError(t, err)
	c.Gossip, err = gossip.New(gossip.Config{Name: c.Name, ID: c.ID, Role: string(c.Role), Level: ring.Level, BindAddr: "127.0.0.1:0", MeshAddr: c.Mesh.Advertised(), Logger: c.Log})
	require.NoError(t, err)
	t.Cleanup(func() {
		c.BeginClose()
		c.Wait()
		require.NoError(t, errors.Join(c.Gossip.Close(), c.Mesh.Close(), c.Store.Close()))
	})
	s := &starter{core: c}
	s.membership = membership.New(c, s, fencing.New(c, nil, nil), nil, nil, membership.Options{})
	bootstrap.New(c, s.membership, identity).RegisterHandlers()
	return s
}

// newRing returns the first configuration of a ring that has only this member.
func (s *starter) newRing() *ring.Configuration {
	conf := ringtest.Configuration()
	conf.New.Members = []ring.Member{s.membership.Self()}
	return conf
}

func foundersAcceptIsDurable(t *testing.T) {
	disk, ctx := vfs.NewCrashableMem(), ringtest.Within(t, ringtest.Timeout)
	s := start(t, disk)
	self, conf := s.core.ID, s.newRing().Encode()
	ballot := register.Ballot{Time: 1, Node: self.Node()}
	prepare := func(s *starter) (reply bootstrap.PrepareReply) {
		ballot.Time++
		require.NoError(t, s.core.Mesh.Call(ctx, self.Node(), core.CallPrepareRing, &bootstrap.PrepareRequest{Set: []ring.ID{self}, Ballot: ballot}, &reply))
		require.Empty(t, reply.Refused)
		return reply
	}
	prepare(s)
	require.NoError(t, s.core.Mesh.Call(ctx, self.Node(), core.CallAcceptRing, &bootstrap.AcceptRequest{Ballot: ballot, Configuration: conf}, new([]byte)))
	require.Equal(t, conf, prepare(start(t, disk.CrashClone(vfs.CrashCloneCfg{}))).Accepted)
}

func firstEpochIsDurable(t *testing.T) {
	disk := vfs.NewCrashableMem()
	s := start(t, disk)
	require.ErrorIs(t, s.membership.Activate(s.newRing()), errNoShards)
	_, stored := start(t, disk.CrashClone(vfs.CrashCloneCfg{})).core.Store.Configuration()
	require.True(t, stored)
}

func restartKeepsFences(t *testing.T) {
	disk := vfs.NewCrashableMem()
	require.NoError(t, start(t, disk).core.Store.SaveFences([]register.FenceEntry{testFence}))
	s := start(t, disk.CrashClone(vfs.CrashCloneCfg{}))
	require.ErrorIs(t, s.membership.Activate(s.newRing()), errNoShards)
	require.Contains(t, s.fences, testFence)
}

func lostLogIsNoticed(t *testing.T) {
	disk := vfs.NewCrashableMem()
	require.NoError(t, start(t, disk).core.Store.Close())
	require.NoError(t, start(t, disk).core.Store.SaveFences([]register.FenceEntry{testFence}))
	disk = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
	names, err := disk.List("data/db")
	require.NoError(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			writeFile(t, disk, "data/db/"+name, nil)
		}
	}
	requireDamaged(t, disk)
}

// The database is as it was before the last write, and the receipt as it was afterward.
func lostBatchIsNoticed(t *testing.T) {
	disk := vfs.NewCrashableMem()
	s := start(t, disk).core.Store
	before := disk.CrashClone(vfs.CrashCloneCfg{})
	require.NoError(t, s.SaveFences([]register.FenceEntry{testFence}))
	writeFile(t, before, "data/RECEIPT", readFile(t, disk, "data/RECEIPT"))
	requireDamaged(t, before)
}

func requireDamaged(t *testing.T, disk vfs.FS) {
	s, err := store.Open(store.Options{Dir: "data", FS: disk})
	if err == nil {
		defer s.Close()
	}
	require.ErrorIs(t, err, store.ErrDamaged)
}

func restartKeepsSeen(t *testing.T) {
	disk, peer := vfs.NewCrashableMem(), ringtest.Member(1).ID
	c := start(t, disk).core
	c.Peers.OnConnection(mesh.Peer{ID: peer}, true)
	c.Peers.WithIncarnations(peer.Node(), func(seen *restart.Seen) { seen.RecordMarks(7) })
	dropped := make(chan error, 1)
	c.Store.Commit(0, []register.Write{{Key: "k", Drop: true}}, func(_ uint64, err error) { dropped <- err })
	require.NoError(t, <-dropped)
	require.EqualValues(t, 7, start(t, disk.CrashClone(vfs.CrashCloneCfg{})).core.Peers.SeenMarks(peer))
}
