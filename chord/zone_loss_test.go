package chord

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
)

// TestZoneLoss stops the largest zone of a ring, and checks that every kind of operation still works. It
// then stops one more member, after which the operations that need every key's quorum must fail.
func TestZoneLoss(t *testing.T) {
	layouts := [][]int{{1, 1, 1}, {2, 2, 1}, {3, 1, 1}, {2, 2, 2}, {3, 3, 3}, {5, 2, 2}, {7, 4, 4}}
	if testing.Short() {
		layouts = [][]int{{2, 2, 1}, {3, 1, 1}}
	}
	for _, layout := range layouts {
		ringtest.RunVirtual(t, zonetest.Name(layout), func(t *testing.T) {
			z := loseZone(t, layout)
			z.getsAndPuts(t)
			z.lists(t)
			z.snapshots(t)
			z.transactions(t)
			z.watches(t)
			z.sessions(t)
			z.fences(t)
			z.restore(t)
			z.oneMoreMember(t)
		})
	}
}

// zoneLoss is a ring that has lost its zone a. Its methods are the steps of TestZoneLoss.
type zoneLoss struct {
	survivors []*Node
	lost      []string // names
	b, c      *Node    // a member of each remaining zone
	clock     *manualClock
	keys      []string // each holds its name
	// session was created in the lost zone and holds the keys held. fence was raised there.
	session string
	held    []string
	fence   backend.Fence
}

const zoneLossTTL = 10 * time.Second

func loseZone(t *testing.T, layout []int) *zoneLoss {
	z := &zoneLoss{clock: &manualClock{}, keys: numberedKeys("k/", 40), held: numberedKeys("held/", 8)}
	nodes := openZonedRing(t, func(_ int, cfg *Config) { cfg.expiryClock = z.clock.now }, layout...)
	lost, _ := splitByZone(nodes, "a")
	for _, n := range lost {
		z.lost = append(z.lost, n.cfg.Name)
	}
	fill(t, nodes, z.keys[:len(z.keys)/2])
	z.session = newSession(t, lost[0], backend.SessionOptions{TTL: zoneLossTTL, Behavior: backend.BehaviorDelete})
	holdKeys(t, lost[0], z.session, z.held)
	z.fence = acquireFence(t, lost[0], "leader")
	require.NoError(t, lost[0].Fence(within(t, testTimeout), z.fence))
	z.survivors = stopZone(t, nodes, "a")
	z.b, z.c = z.survivors[0], z.survivors[len(z.survivors)-1]
	return z
}

// acquireFence locks a key with a new session, and returns its fence without raising it.
func acquireFence(t *testing.T, n *Node, key string) backend.Fence {
	t.Helper()
	session := newSession(t, n, backend.SessionOptions{})
	holdKeys(t, n, session, []string{key})
	e, err := n.Get(within(t, testTimeout), key, backend.GetOptions{})
	require.NoError(t, err)
	return backend.Fence{Key: key, Token: e.LockToken}
}

func (z *zoneLoss) getsAndPuts(t *testing.T) {
	fill(t, z.survivors, z.keys[len(z.keys)/2:])
	for i, key := range z.keys {
		require.Equal(t, key, get(t, z.survivors[i%len(z.survivors)], key))
	}
}

func (z *zoneLoss) lists(t *testing.T) {
	require.Equal(t, z.keys, listNames(t, z.b, backend.ListQuery{Prefix: "k/"}))
	res, err := z.c.List(within(t, testTimeout), backend.ListQuery{Prefix: "k/", Values: true})
	require.NoError(t, err)
	require.Equal(t, z.keys, res.Names())
	for _, it := range res.Items {
		require.Equal(t, it.Name, string(it.Entry.Value))
	}
}

// savedValues returns the values under a prefix in a snapshot.
func savedValues(ctx context.Context, n *Node, prefix string) (values []string, err error) {
	err = n.ReadInstant(ctx, func(at ringadmin.Instance) error {
		return at.Each(prefix, true, func(e *ringadmin.InstantEntry) error {
			values = append(values, string(e.Value))
			return nil
		})
	})
	return values, err
}

func (z *zoneLoss) snapshots(t *testing.T) {
	ctx := within(t, testTimeout)
	values, err := savedValues(ctx, z.b, "k/")
	for backend.CodeOf(err) == backend.NotReady && ctx.Err() == nil { // members may not pause in time
		values, err = savedValues(ctx, z.b, "k/")
	}
	require.NoError(t, err)
	require.Equal(t, z.keys, values)
}

func (z *zoneLoss) transactions(t *testing.T) {
	keys := numberedKeys("txn/", 8)
	_, err := z.b.Txn(within(t, testTimeout), setOps("v", keys...))
	require.NoError(t, err)
	require.Equal(t, keys, listNames(t, z.c, backend.ListQuery{Prefix: "txn/"}))
	_, err = z.c.Txn(within(t, testTimeout), append(setOps("v", "txn-done"), backend.TxnOp{Verb: backend.VerbDeleteTree, Key: "txn/"}))
	require.NoError(t, err)
	require.Equal(t, []string{"txn-done"}, listNames(t, z.b, backend.ListQuery{Prefix: "txn"}))
}

func (z *zoneLoss) watches(t *testing.T) {
	ctx := within(t, testTimeout)
	for _, q := range []backend.WatchQuery{{Prefix: "watched/"}, {Key: "watched/key"}} {
		var err error
		q.After, err = ringtest.AwaitChange(ctx, z.b, q)
		require.NoError(t, err)
		woken := make(chan error, 1)
		go func() {
			_, err := ringtest.AwaitChange(ctx, z.b, q)
			woken <- err
		}()
		put(t, z.c, "watched/key", "v")
		require.NoError(t, <-woken)
	}
}

// sessions renews a session whose creator was lost, and then lets it expire.
func (z *zoneLoss) sessions(t *testing.T) {
	renewed, err := z.b.RenewSession(within(t, testTimeout), z.session)
	require.NoError(t, err)
	require.Equal(t, z.session, renewed.ID)
	locks, err := z.c.Locks(within(t, testTimeout), z.session)
	require.NoError(t, err)
	require.Equal(t, z.held, locks.Names())

	eventually(t, func() bool {
		z.clock.advance(zoneLossTTL)
		return !sessionExists(t, z.c, z.session)
	}, "the session expires")
	for _, key := range z.held { // a read would release the key by itself
		eventually(t, func() bool {
			return slices.ContainsFunc(z.survivors, func(n *Node) bool {
				cell, found, err := n.core.Store.Load(key)
				return err == nil && found && !cell.Value.Live && cell.Value.Intent == nil
			})
		}, "%s is deleted with its session", key)
	}
	require.Empty(t, listNames(t, z.b, backend.ListQuery{Prefix: "held/"}))
}

// fences takes over the lock of a holder in the lost zone.
func (z *zoneLoss) fences(t *testing.T) {
	ctx := within(t, testTimeout)
	_, err := z.c.Put(ctx, "fenced", []byte("old"), backend.PutOptions{Fence: z.fence})
	require.NoError(t, err)
	lock, err := z.b.Get(ctx, z.fence.Key, backend.GetOptions{})
	require.NoError(t, err)
	_, err = z.b.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbUnlock, Key: lock.Key, Session: lock.Session}})
	require.NoError(t, err)

	next := acquireFence(t, z.b, z.fence.Key)
	require.NoError(t, z.b.Fence(ctx, next))
	require.Equal(t, "old", get(t, z.b, "fenced"))
	_, err = z.b.Put(ctx, "fenced", []byte("new"), backend.PutOptions{Fence: next})
	require.NoError(t, err)
	_, err = z.c.Put(ctx, "fenced", []byte("stale"), backend.PutOptions{Fence: z.fence})
	require.ErrorIs(t, err, backend.ErrFenced)
	require.Equal(t, "new", get(t, z.c, "fenced"))
}

func (z *zoneLoss) restore(t *testing.T) {
	awaitZoneDead(t, []*Node{z.b}, "a") // a restore waits for members that appear to be up
	z.keys = z.keys[:10]
	keys, missed, err := z.b.RestoreWithRecords(within(t, 3*testTimeout), replaceAll, func(take func(*backend.Entry) error) error {
		for _, key := range z.keys {
			if err := take(&backend.Entry{Key: key, Value: []byte(key)}); err != nil {
				return err
			}
		}
		return nil
	}, nil)
	require.NoError(t, err)
	require.Equal(t, len(z.keys), keys)
	require.Subset(t, missed, z.lost)
	epoch := z.b.core.State().Placement.Configuration().Epoch
	for _, n := range z.survivors {
		eventually(t, func() bool { return n.core.State().Placement.Configuration().Epoch >= epoch }, "%s serves again", n.cfg.Name)
	}
	require.Equal(t, z.keys, listNames(t, z.c, backend.ListQuery{}))
}

func (z *zoneLoss) oneMoreMember(t *testing.T) {
	next := acquireFence(t, z.b, "another lock")
	require.NoError(t, z.c.Close())
	const deadline = 150 * time.Millisecond
	began := time.Now()
	_, err := z.b.List(within(t, deadline), backend.ListQuery{Prefix: "k/"})
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	require.ErrorIs(t, z.b.Fence(within(t, deadline), next), backend.ErrNoQuorum)
	_, err = savedValues(within(t, deadline), z.b, "k/")
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	require.Less(t, time.Since(began), time.Second)
}

func TestRemoveRefusalsWithZoneDown(t *testing.T) {
	ringtest.Virtual(t, testRemoveRefusalsWithZoneDown)
}

func testRemoveRefusalsWithZoneDown(t *testing.T) {
	survivors := stopZone(t, openZonedRing(t, nil, 2, 2, 1), "a")
	n := survivors[0]
	conf := n.core.State().Placement.Configuration()
	awaitDown := func(names ...string) {
		eventually(t, func() bool { return slices.Equal(n.core.DownMembers(&conf.New), names) }, "%v are down", names)
	}
	awaitZoneDead(t, []*Node{n}, "a")
	awaitDown("m0", "m1")
	_, err := n.Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m0"}})
	require.ErrorIs(t, err, backend.ErrInvalid)
	require.ErrorContains(t, err, "chord-plugin remove m0 m1")

	closeAndAwaitDead(t, n, survivors[2])
	awaitDown("m0", "m1", "m4")
	_, err = n.Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m0", "m1"}})
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	require.ErrorContains(t, err, "3 of 5 members are down, and the ring tolerates 2, or any one zone")
	require.Equal(t, conf.Epoch, n.core.State().Placement.Configuration().Epoch)
}

// With three copies among five members, a member cannot conclude from its own store that there are no records.
func TestMayHaveRecordsWithFewerCopiesThanReplicas(t *testing.T) {
	ringtest.Virtual(t, testMayHaveRecordsWithFewerCopiesThanReplicas)
}

func testMayHaveRecordsWithFewerCopiesThanReplicas(t *testing.T) {
	nodes := openZonedRing(t, nil, 3, 1, 1)
	require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), []backend.TxnOp{{Verb: backend.VerbSet, Key: "state"}}))
	for _, n := range nodes {
		require.True(t, n.MayHaveRecords(t.Context()), n.cfg.Name)
	}
}
