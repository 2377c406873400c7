package chord

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// copyDataDir copies a member's data directory and returns a Config that uses the copy.
func copyDataDir(t testing.TB, cfg Config) Config {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(cfg.DataDir)))
	cfg.DataDir = dir
	applyTestDefaults(t, &cfg)
	return cfg
}

// requireFailsBeforeReady waits until a node has stopped with an error, and fails the test if the node
// becomes ready first.
func requireFailsBeforeReady(t testing.TB, n *Node) {
	t.Helper()
	select {
	case <-n.Done():
	case <-n.Ready():
		t.Error("the node did not refuse its data directory")
	case <-time.After(testTimeout):
		t.Error("the node did not stop")
	}
	require.Error(t, n.Err())
	require.NoError(t, n.Close())
}

// requireRingIntact checks that a, b and c are still the only members, see each other, and serve requests.
func requireRingIntact(t testing.TB, nodes []*Instance) {
	t.Helper()
	for _, i := range nodes {
		require.NoError(t, i.Node().Err())
		eventually(t, func() bool {
			for _, o := range nodes {
				if o != i && !i.Node().core.Peers.Alive(o.ID().Node()) {
					return false
				}
			}
			return true
		}, "%s sees all other members as alive", i.Node().cfg.Name)
	}
	awaitMembers(t, nodesOf(nodes...), "a", "b", "c")
	for _, i := range nodes {
		put(t, i.Node(), "k", i.Node().cfg.Name)
		require.Equal(t, i.Node().cfg.Name, get(t, nodes[0].Node(), "k"))
	}
}

// TestCopiedDirectoryIsRefused starts copies of running members' data directories, including copies of all
// three at once. Each copy must stop, and the originals must be unaffected.
func TestCopiedDirectoryIsRefused(t *testing.T) { ringtest.Virtual(t, testCopiedDirectoryIsRefused) }

func testCopiedDirectoryIsRefused(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	put(t, nodes[0].Node(), "k", "old")
	for _, these := range [][]int{{2}, {0}, {0, 1, 2}} {
		var copies []*Node
		var dirs []Config
		for _, i := range these {
			cfg := copyDataDir(t, configs[i])
			cfg.Seeds = []string{nodes[0].GossipAddr(), nodes[1].GossipAddr()}
			n, err := Open(cfg)
			require.NoError(t, err)
			copies, dirs = append(copies, n), append(dirs, cfg)
		}
		for i, n := range copies {
			requireFailsBeforeReady(t, n)
			require.ErrorContains(t, n.Err(), "duplicate node identity")
			_, err := Open(dirs[i])
			require.ErrorIs(t, err, store.ErrRefused)
		}
		requireRingIntact(t, nodes)
	}
	for i := range nodes { // the originals can still restart
		require.NoError(t, nodes[i].Close())
		cfg := configs[i]
		cfg.Seeds = []string{nodes[(i+1)%3].GossipAddr(), nodes[(i+2)%3].GossipAddr()}
		nodes[i] = startInstance(t, cfg)
		requireRingIntact(t, nodes)
	}
}

// highWaterMarks returns the marks that a member announces to the others.
func highWaterMarks(n *Node) uint64 { return n.core.Store.Progress() }

// announcedMarks returns the highest sum of marks that a member has announced to another.
func announcedMarks(n, other *Node) (marks uint64) {
	withIncarnations(other, n.ID(), func(seen *restart.Seen) { marks = seen.Marks })
	return marks
}

// advanceAnnouncedMarks writes through n until n has announced higher marks than its current ones to other.
func advanceAnnouncedMarks(t *testing.T, n, other *Node) {
	t.Helper()
	before := highWaterMarks(n)
	eventually(t, func() bool {
		put(t, n, "k", "v")
		return announcedMarks(n, other) > before
	}, n.cfg.Name+" announces higher marks")
}

// TestRestartAfterRefusedCopy checks that a copy that was refused while the original was down does not
// count as a later incarnation of the original.
func TestRestartAfterRefusedCopy(t *testing.T) { ringtest.Virtual(t, testRestartAfterRefusedCopy) }

func testRestartAfterRefusedCopy(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	c := nodes[2].Node()
	cfg := copyDataDir(t, configs[2])
	advanceAnnouncedMarks(t, c, nodes[0].Node())
	require.NoError(t, nodes[2].Close())
	n, err := Open(cfg)
	require.NoError(t, err)
	requireFailsBeforeReady(t, n)
	require.ErrorAs(t, n.Err(), new(*RestoredError))
	nodes[2] = startInstance(t, configs[2])
	requireRingIntact(t, nodes)
}

// TestImmediateRestart repeatedly restarts a member while the others still consider its previous
// incarnation alive. It must be admitted each time, at its old addresses or at new ones.
func TestImmediateRestart(t *testing.T) { ringtest.Virtual(t, testImmediateRestart) }

func testImmediateRestart(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	for i := range 4 {
		cfg := configs[2]
		applyTestDefaults(t, &cfg)
		if i%2 == 0 {
			cfg.GossipAddr, cfg.MeshAddr = nodes[2].GossipAddr(), nodes[2].Node().MeshAddr()
		}
		require.NoError(t, nodes[2].Close()) // gossip sees a crash
		began := time.Now()
		n, err := Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })
		nodes[2] = n
		awaitMembers(t, nodesOf(n), "a", "b", "c")
		t.Logf("ready after %v", time.Since(began))
		requireRingIntact(t, nodes)
		require.Eventually(t, func() bool { return !n.Node().core.Gossip.Self().Returning }, testTimeout, time.Millisecond)
	}
}

// TestSupersededIncarnationStops simulates a process that was suspended while the others admitted a later
// incarnation of its member. It must stop when it resumes, even if the later incarnation is gone.
func TestSupersededIncarnationStops(t *testing.T) {
	ringtest.Virtual(t, testSupersededIncarnationStops)
}

func testSupersededIncarnationStops(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c")
	c := nodes[2].Node()
	for _, i := range nodes[:2] {
		require.True(t, withIncarnations(i.Node(), c.ID(), func(seen *restart.Seen) { seen.Last.Boot++ }))
		i.Node().core.Mesh.Forget(c.core.ID) // its connections broke while it was suspended
	}
	select {
	case <-c.Done():
		require.ErrorContains(t, c.Err(), "admitted incarnation 2")
	case <-time.After(testTimeout):
		t.Error("the node did not stop")
	}
}

// TestIsolatedCopyIsStillRefused repeatedly starts a copied directory without peers, which raises its boot
// count and its marks. The other members must still recognize it as a copy.
func TestIsolatedCopyIsStillRefused(t *testing.T) {
	ringtest.Virtual(t, testIsolatedCopyIsStillRefused)
}

func testIsolatedCopyIsStillRefused(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	c := nodes[2].Node()
	cfg := copyDataDir(t, configs[2])
	advanceAnnouncedMarks(t, c, nodes[0].Node())
	require.NoError(t, nodes[2].Close())
	cfg.Seeds = nil
	for range 2 {
		n, err := Open(cfg)
		require.NoError(t, err)
		<-n.Ready() // it becomes ready so that an operator can force a removal
		_, err = n.Put(within(t, time.Second), "k", []byte("alone"), backend.PutOptions{})
		require.ErrorIs(t, err, backend.ErrNoQuorum)
		require.NoError(t, n.Close())
	}
	cfg.Seeds = []string{nodes[0].GossipAddr(), nodes[1].GossipAddr()}
	n, err := Open(cfg)
	require.NoError(t, err)
	requireFailsBeforeReady(t, n)
	require.ErrorAs(t, n.Err(), new(*RestoredError))
	nodes[2] = startInstance(t, configs[2])
	requireRingIntact(t, nodes)
}

// TestSupersededIncarnationDoesNotVote checks that a superseded process counts toward no quorum even before
// it stops. It lacks the later incarnation's promises and writes.
func TestSupersededIncarnationDoesNotVote(t *testing.T) {
	ringtest.Virtual(t, testSupersededIncarnationDoesNotVote)
}

func testSupersededIncarnationDoesNotVote(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c")
	a, c := nodes[0].Node(), nodes[2].Node()
	put(t, a, "k", "v")
	require.NoError(t, nodes[1].Close())
	require.True(t, withIncarnations(a, c.ID(), func(seen *restart.Seen) { seen.Last.Boot++ }))
	a.core.Mesh.Forget(c.core.ID)
	for c.Err() == nil {
		_, err := a.Get(within(t, 100*time.Millisecond), "k", backend.GetOptions{})
		require.Error(t, err, "the superseded incarnation counted toward a quorum")
	}
}

// requireDirectoryRefused starts a member with a stale data directory several times, as a service manager
// would, and checks that every start is refused.
func requireDirectoryRefused(t testing.TB, cfg Config, dir string) {
	t.Helper()
	cfg.DataDir = dir
	for i := range 5 {
		applyTestDefaults(t, &cfg)
		n, err := Open(cfg)
		if i > 0 {
			require.ErrorIs(t, err, store.ErrRefused)
			require.ErrorContains(t, err, "it was restored from a backup or copied")
			continue
		}
		require.NoError(t, err)
		select {
		case <-n.Done():
		case <-n.Ready():
			t.Error("the node became ready with a stale directory")
		case <-time.After(testTimeout):
			t.Error("the node did not stop")
		}
		var restored *RestoredError
		require.ErrorAs(t, n.Err(), &restored)
		require.Contains(t, []string{"a", "b"}, restored.By)
		require.Nil(t, n.core.State())
		require.NoError(t, n.Close())
	}
}

// TestStaleDirectoryFromEarlierIncarnation checks that a member cannot rejoin with a data directory that is
// older than the incarnation that its peers have seen.
func TestStaleDirectoryFromEarlierIncarnation(t *testing.T) {
	ringtest.Virtual(t, testStaleDirectoryFromEarlierIncarnation)
}

func testStaleDirectoryFromEarlierIncarnation(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	put(t, nodes[0].Node(), "k", "old")
	require.NoError(t, nodes[2].Close())
	backup := t.TempDir()
	require.NoError(t, os.CopyFS(backup, os.DirFS(configs[2].DataDir)))
	for range 2 {
		again := startInstance(t, configs[2])
		awaitMembers(t, nodesOf(again), "a", "b", "c")
		put(t, again.Node(), "k", "new")
		knows := func(n *Node) bool {
			var boot uint64
			withIncarnations(n, again.ID(), func(seen *restart.Seen) { boot = seen.Last.Boot })
			return boot == again.Node().core.Store.Identity().Boot
		}
		require.True(t, knows(nodes[0].Node()) || knows(nodes[1].Node()), "the member rejoined before any peer recorded its incarnation")
		eventually(t, func() bool { return knows(nodes[0].Node()) && knows(nodes[1].Node()) }, "both peers record the incarnation") // one reply may have been enough to rejoin
		require.NoError(t, again.Close())
	}
	requireDirectoryRefused(t, configs[2], backup)
}

// TestStaleDirectoryFromLastIncarnation checks that a member cannot rejoin with a copy of its directory
// that was taken during its most recent run.
func TestStaleDirectoryFromLastIncarnation(t *testing.T) {
	ringtest.Virtual(t, testStaleDirectoryFromLastIncarnation)
}

func testStaleDirectoryFromLastIncarnation(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	c := nodes[2].Node()
	put(t, c, "k", "old")
	snapshot := t.TempDir()
	require.NoError(t, os.CopyFS(snapshot, os.DirFS(configs[2].DataDir)))
	before := highWaterMarks(c)
	eventually(t, func() bool { // the marks are ahead of the writes, so they rise only occasionally
		put(t, c, "k", "new")
		return highWaterMarks(c) > before
	}, "the high-water marks rise")
	announced := func(n *Node) uint64 { return announcedMarks(c, n) }
	eventually(t, func() bool { return announced(nodes[0].Node()) > before && announced(nodes[1].Node()) > before }, "c announces its marks to both peers")
	require.NoError(t, nodes[2].Close())
	requireDirectoryRefused(t, configs[2], snapshot)
	awaitMembers(t, nodesOf(startInstance(t, configs[2])), "a", "b", "c") // the original directory still works
}

// TestStaleDirectoryFromOldConfiguration checks that the current members detect a restored backup that was
// taken before they joined.
func TestStaleDirectoryFromOldConfiguration(t *testing.T) {
	ringtest.Virtual(t, testStaleDirectoryFromOldConfiguration)
}

func testStaleDirectoryFromOldConfiguration(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	put(t, nodes[0].Node(), "k", "old")
	require.NoError(t, nodes[2].Close())
	backup := t.TempDir()
	require.NoError(t, os.CopyFS(backup, os.DirFS(configs[2].DataDir)))
	c := startInstance(t, configs[2])
	awaitMembers(t, nodesOf(c), "a", "b", "c")
	more := join(t, nodes[0].Node(), "d", "e")
	awaitMembers(t, append(nodesOf(nodes[0], nodes[1], c), more...), "a", "b", "c", "d", "e")
	for _, n := range nodes[:2] {
		require.NoError(t, n.Leave(within(t, testTimeout)))
		require.NoError(t, n.Close())
	}
	awaitMembers(t, append(nodesOf(c), more...), "c", "d", "e")
	put(t, more[0], "k", "new")
	id := c.ID().String()
	require.NoError(t, c.Close())
	eventually(t, func() bool { return isDead(more[0], id) }, "the closed member is detected as down")
	restored := configs[2]
	restored.DataDir, restored.Seeds = backup, []string{more[0].GossipAddr()}
	applyTestDefaults(t, &restored)
	n, err := Open(restored)
	require.NoError(t, err)
	defer n.Close()
	select {
	case <-n.Done():
		require.ErrorAs(t, n.Err(), new(*RestoredError))
	case <-time.After(testTimeout):
		t.Error("the node did not refuse its data directory")
	}
}
