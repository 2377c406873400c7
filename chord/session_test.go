package chord

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/kv"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// manualClock is a clock for TTLs that only the test advances.
type manualClock struct{ at atomic.Int64 }

func (h *manualClock) now() time.Duration { return time.Duration(h.at.Load()) }

func (h *manualClock) advance(d time.Duration) { h.at.Add(int64(d)) }

// advanceUntil advances the clock in steps until cond holds.
func (h *manualClock) advanceUntil(t testing.TB, cond func() bool, what string, args ...any) {
	t.Helper()
	eventually(t, func() bool {
		if cond() {
			return true
		}
		h.advance(100 * time.Millisecond)
		return false
	}, what, args...)
}

// openRingWithClock bootstraps a ring whose members measure TTLs with one manual clock.
func openRingWithClock(t testing.TB, n int, change func(i int, cfg *Config)) ([]*Node, *manualClock) {
	t.Helper()
	clock := &manualClock{}
	nodes := openMembers(t, n, n, func(i int, cfg *Config) {
		cfg.expiryClock = clock.now
		if change != nil {
			change(i, cfg)
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	return nodes, clock
}

func newSession(t testing.TB, n *Node, opts backend.SessionOptions) string {
	t.Helper()
	s, err := n.CreateSession(within(t, testTimeout), opts)
	require.NoError(t, err)
	return s.ID
}

func sessionExists(t testing.TB, n *Node, id string) bool {
	t.Helper()
	s, err := n.Session(within(t, testTimeout), id)
	require.NoError(t, err)
	return s != nil
}

// holdKeys makes a session the holder of keys.
func holdKeys(t testing.TB, n *Node, id string, keys []string) {
	t.Helper()
	ctx := within(t, 3*testTimeout)
	const batch = 100
	require.NoError(t, core.ForEach((len(keys)+batch-1)/batch, func(i int) error {
		var ops []backend.TxnOp
		for _, key := range keys[i*batch : min((i+1)*batch, len(keys))] {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbLock, Key: key, Value: []byte(key), Session: id})
		}
		_, err := n.Txn(ctx, ops)
		return err
	}))
}

// localHolder returns the session that holds a key according to a member's local copy.
func localHolder(t testing.TB, n *Node, key string) string {
	t.Helper()
	cell, _, err := n.core.Store.Load(key)
	require.NoError(t, err)
	now, then := cell.Value.HolderSessions()
	return now + then
}

// keysReleased reports whether no member's store has a key that the session holds.
func keysReleased(t testing.TB, nodes []*Node, id string) bool {
	t.Helper()
	for _, n := range nodes {
		page, err := n.core.Store.Held(within(t, testTimeout), store.HeldOptions{Session: id})
		require.NoError(t, err)
		if len(page.Held) > 0 {
			return false
		}
	}
	return true
}

// awaitRelease waits until no member's store has a key that the session holds. A release needs only a quorum, and the
// next routine comparison can be minutes away, so this lets anti-entropy repair an owner that has missed it.
func awaitRelease(t *testing.T, nodes []*Node, id string) {
	t.Helper()
	var holders []string
	eventually(t, func() bool {
		holders = nil
		for _, n := range nodes {
			n.repair.Reschedule(time.Now())
			if !keysReleased(t, []*Node{n}, id) {
				holders = append(holders, n.cfg.Name)
			}
		}
		return len(holders) == 0
	}, "the session's keys are released at %v", &holders)
}

// allTrackSession reports whether all members track the expiry of a session.
func allTrackSession(nodes []*Node, id string) bool {
	return !slices.ContainsFunc(nodes, func(n *Node) bool { return !slices.Contains(n.kv.LocalSessions(), id) })
}

// TestRenewalRacesExpiry races renewals against the end of the TTL. Either the renewal wins and the session
// lives, or the session has ended permanently.
func TestRenewalRacesExpiry(t *testing.T) { ringtest.Virtual(t, testRenewalRacesExpiry) }

func testRenewalRacesExpiry(t *testing.T) {
	nodes, clock := openRingWithClock(t, 3, nil)
	renewed, late, reads := 0, 0, 64
	for round := range 24 {
		id := newSession(t, nodes[0], backend.SessionOptions{TTL: backend.MinTTL})
		eventually(t, func() bool { return allTrackSession(nodes, id) }, "all owners track the session")
		clock.advance(backend.MinTTL - time.Millisecond)
		require.True(t, sessionExists(t, nodes[1], id), "the session expired before its TTL")
		clock.advance(backend.MinTTL) // the session now ends at an owner's next check
		for range reads {             // wait longer if the previous renewal won
			sessionExists(t, nodes[round%3], id)
		}
		_, err := nodes[(round+1)%3].RenewSession(within(t, testTimeout), id)
		if err == nil {
			renewed++
			reads *= 2
			require.True(t, sessionExists(t, nodes[2], id), "the session expired right after a successful renewal")
			clock.advanceUntil(t, func() bool { return !sessionExists(t, nodes[2], id) }, "the TTL expires")
		} else {
			late++
			reads = (reads + 3) / 4
		}
		for _, n := range nodes {
			_, err = n.RenewSession(within(t, testTimeout), id)
			require.Equal(t, backend.SessionInvalid, backend.CodeOf(err), "%v", err)
			require.False(t, sessionExists(t, n, id))
		}
	}
	require.Positive(t, renewed)
	require.Positive(t, late)
	t.Logf("%d renewed in time, %d late", renewed, late)
}

// TestSessionExpiresWithFirstOwnerDown checks that when a session's first owner is down, another owner ends
// the session, releases its keys and wakes their watchers.
func TestSessionExpiresWithFirstOwnerDown(t *testing.T) {
	ringtest.Virtual(t, testSessionExpiresWithFirstOwnerDown)
}

func testSessionExpiresWithFirstOwnerDown(t *testing.T) {
	nodes, clock := openRingWithClock(t, 5, nil)
	id := newSession(t, nodes[0], backend.SessionOptions{TTL: backend.MinTTL, LockDelay: backend.NoLockDelay})
	keys := numberedKeys("held/", 20)
	holdKeys(t, nodes[1], id, keys)
	first := nodes[0].core.State().Placement.Owners(register.SessionKey(id))[0].ID
	var left []*Node
	for _, n := range nodes {
		if n.ID() == first {
			require.NoError(t, n.Close())
		} else {
			left = append(left, n)
		}
	}
	index, err := left[0].Watch(within(t, testTimeout), backend.WatchQuery{Key: keys[7]})
	require.NoError(t, err)
	woken := make(chan error, 1)
	go func() {
		_, err := ringtest.AwaitChange(within(t, 2*testTimeout), left[0], backend.WatchQuery{Key: keys[7], After: index})
		woken <- err
	}()
	clock.advanceUntil(t, func() bool { return !sessionExists(t, left[1], id) }, "another owner expires the session")
	require.NoError(t, <-woken)
	awaitRelease(t, left, id)
	for _, key := range keys {
		e, err := left[2].Get(within(t, testTimeout), key, backend.GetOptions{})
		require.NoError(t, err)
		require.Empty(t, e.Session)
		require.Equal(t, key, string(e.Value))
	}
}

// TestExpiryIsNotBlockedByUnavailableKeys checks that keys without a quorum do not delay the expiry of
// other keys.
func TestExpiryIsNotBlockedByUnavailableKeys(t *testing.T) {
	ringtest.Virtual(t, testExpiryIsNotBlockedByUnavailableKeys)
}

func testExpiryIsNotBlockedByUnavailableKeys(t *testing.T) {
	nodes, clock := openRingWithClock(t, 3, func(_ int, cfg *Config) { cfg.Replicas = 2 })
	ctx := within(t, testTimeout)
	keys := numberedKeys("short/", 6*kv.MaxExpiring)
	require.NoError(t, core.ForEach(len(keys), func(i int) error {
		_, err := nodes[i%3].Put(ctx, keys[i], []byte("v"), backend.PutOptions{ExpiresAfter: backend.MinTTL})
		return err
	}))
	require.NoError(t, nodes[2].Close())
	st := nodes[0].core.State()
	healthy := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		g := st.Placement.Group(key)
		return g.Index(nodes[2].core.ID.Node()) >= 0
	})
	require.Greater(t, len(keys)-len(healthy), 3*kv.MaxExpiring)
	require.NotEmpty(t, healthy)
	clock.advanceUntil(t, func() bool {
		for _, key := range healthy {
			cell, _, err := nodes[0].core.Store.Load(key)
			if require.NoError(t, err); cell.Value.Live {
				return false
			}
		}
		return true
	}, "the keys that have a quorum expire")
}

// TestExpiryWithSkewedClocks checks that wall clocks that are minutes apart neither expire anything early
// nor keep anything alive.
func TestExpiryWithSkewedClocks(t *testing.T) { ringtest.Virtual(t, testExpiryWithSkewedClocks) }

func testExpiryWithSkewedClocks(t *testing.T) {
	nodes, clock := openRingWithClock(t, 3, func(i int, cfg *Config) {
		cfg.env.Wall = func() time.Time { return time.Now().Add(time.Duration(i-1) * 4 * time.Minute) }
	})
	for i, n := range nodes {
		soon := newSession(t, n, backend.SessionOptions{TTL: backend.MinTTL})
		late := newSession(t, n, backend.SessionOptions{TTL: 10 * backend.MinTTL})
		ctx := within(t, testTimeout)
		for key, lasts := range map[string]time.Duration{"soon": backend.MinTTL, "late": 10 * backend.MinTTL} {
			_, err := n.Put(ctx, key, []byte("v"), backend.PutOptions{ExpiresAfter: lasts})
			require.NoError(t, err)
		}
		other := nodes[(i+1)%3]
		clock.advanceUntil(t, func() bool { return !sessionExists(t, other, soon) && get(t, other, "soon") == "" }, "the short TTLs expire")
		for _, m := range nodes {
			require.True(t, sessionExists(t, m, late))
			require.Equal(t, "v", get(t, m, "late"))
		}
		clock.advance(10 * backend.MinTTL)
		clock.advanceUntil(t, func() bool { return !sessionExists(t, other, late) && get(t, other, "late") == "" }, "the long TTLs expire")
	}
}

// TestExpiryAfterRestart checks that a restarted member expires the sessions and keys in its store.
func TestExpiryAfterRestart(t *testing.T) { ringtest.Virtual(t, testExpiryAfterRestart) }

func testExpiryAfterRestart(t *testing.T) {
	clock := &manualClock{}
	cfg := Config{Name: "m", DataDir: t.TempDir(), Expect: 1, expiryClock: clock.now}
	n := openNode(t, cfg)
	waitReady(t, n)
	id := newSession(t, n, backend.SessionOptions{TTL: backend.MinTTL, Behavior: backend.BehaviorDelete, LockDelay: backend.NoLockDelay})
	holdKeys(t, n, id, []string{"held"})
	_, err := n.Put(within(t, testTimeout), "short", []byte("v"), backend.PutOptions{ExpiresAfter: backend.MinTTL})
	require.NoError(t, err)
	require.NoError(t, n.Close())
	n = openNode(t, cfg)
	waitReady(t, n)
	require.Equal(t, "v", get(t, n, "short"))
	require.True(t, sessionExists(t, n, id))
	clock.advanceUntil(t, func() bool { return get(t, n, "short") == "" && !sessionExists(t, n, id) }, "the TTL expires")
	require.Empty(t, get(t, n, "held"))
}

// TestSweep checks that the keys of an ended session are released without being read, even if the caller
// that ended the session did not release them.
func TestSweep(t *testing.T) {
	for name, end := range map[string]func(t *testing.T, n *Node, id string){
		"by the destroying node": func(t *testing.T, n *Node, id string) {
			require.NoError(t, n.DestroySession(within(t, testTimeout), id))
		},
		"by an owner": func(t *testing.T, n *Node, id string) {
			_, err := n.replica.Registers(within(t, testTimeout)).Change(register.SessionKey(id), register.Change{Kind: register.End})
			require.NoError(t, err)
		},
		"by the periodic scan": func(t *testing.T, n *Node, id string) {
			_, err := n.replica.Registers(within(t, testTimeout)).Change(register.SessionKey(id), register.Change{Kind: register.Delete})
			require.NoError(t, err)
		},
	} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes, clock := openRingWithClock(t, 3, nil)
			id := newSession(t, nodes[0], backend.SessionOptions{LockDelay: time.Second})
			remove := newSession(t, nodes[0], backend.SessionOptions{LockDelay: time.Second, Behavior: backend.BehaviorDelete})
			keep := newSession(t, nodes[0], backend.SessionOptions{})
			keys := numberedKeys("held/", 300)
			holdKeys(t, nodes[1], id, keys[:100])
			holdKeys(t, nodes[1], remove, keys[100:200])
			holdKeys(t, nodes[1], keep, keys[200:])
			end(t, nodes[2], id)
			end(t, nodes[2], remove)
			clock.advanceUntil(t, func() bool { return keysReleased(t, nodes, id) && keysReleased(t, nodes, remove) }, "the keys are released")
			require.Equal(t, append(keys[:100:100], keys[200:]...), listNames(t, nodes[0], backend.ListQuery{Prefix: "held/"}))
			require.Equal(t, keep, localHolder(t, nodes[0], keys[200]))
		})
	}
}

// TestSessionLimit checks that the limit on sessions is enforced, and that ended sessions stop counting
// toward it.
func TestSessionLimit(t *testing.T) { ringtest.Virtual(t, testSessionLimit) }

func testSessionLimit(t *testing.T) {
	nodes, clock := openRingWithClock(t, 3, func(_ int, cfg *Config) { cfg.maxSessions, cfg.tombstoneAge = 5, time.Second })
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}, maxSessions: 5})
	waitReady(t, client)
	var ids []string
	for range 5 {
		ids = append(ids, newSession(t, nodes[0], backend.SessionOptions{LockDelay: backend.NoLockDelay}))
	}
	for _, n := range []*Node{nodes[0], nodes[2], client} {
		var err error
		eventually(t, func() bool { // a member counts a session only once it is durable
			_, err = n.CreateSession(within(t, testTimeout), backend.SessionOptions{})
			return err != nil
		}, "a session is refused")
		require.Equal(t, backend.TooLarge, backend.CodeOf(err), "%v", err)
		require.ErrorContains(t, err, "too many sessions")
	}
	all, err := client.Sessions(within(t, testTimeout))
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(all), 5)
	eventually(t, func() bool { return len(nodes[1].kv.LocalSessions()) == len(all) }, "the member tracks all sessions")
	for _, s := range all {
		require.NoError(t, client.DestroySession(within(t, testTimeout), s.ID))
	}
	clock.advanceUntil(t, func() bool { return len(nodes[1].kv.LocalSessions()) == 0 }, "the member tracks no sessions")
	eventually(t, func() bool { // the other members may still count some
		_, err := nodes[1].CreateSession(within(t, testTimeout), backend.SessionOptions{})
		return err == nil
	}, "a new session is accepted")
	require.False(t, sessionExists(t, client, ids[0]))

	// The ended sessions leave no tombstones.
	eventually(t, func() bool {
		for _, n := range nodes {
			page, err := n.core.Store.Scan(within(t, testTimeout), store.ScanOptions{Prefix: register.SessionPrefix})
			require.NoError(t, err)
			if len(page.Cells) != 1 {
				return false
			}
		}
		return true
	}, "the tombstones of the sessions are collected")
	require.Empty(t, listNames(t, nodes[0], backend.ListQuery{}), "internal keys are visible to hosts")
}

// TestLockWaitEndsWithSession checks that a waiting Lock call fails when its session expires.
func TestLockWaitEndsWithSession(t *testing.T) { ringtest.Virtual(t, testLockWaitEndsWithSession) }

func testLockWaitEndsWithSession(t *testing.T) {
	nodes, clock := openRingWithClock(t, 3, nil)
	holdKeys(t, nodes[0], newSession(t, nodes[0], backend.SessionOptions{}), []string{"k"})
	locker := newInstance(nodes[1])
	id := newSession(t, nodes[2], backend.SessionOptions{TTL: backend.MinTTL})
	failed := make(chan error, 1)
	go func() {
		_, err := locker.Lock(within(t, 2*testTimeout), backend.LockOptions{Key: "k", Session: id})
		failed <- err
	}()
	clock.advanceUntil(t, func() bool { return len(failed) == 1 }, "Lock returns")
	err := <-failed
	require.Equal(t, backend.SessionInvalid, backend.CodeOf(err), "%v", err)
	require.NoError(t, locker.Close())
}

// TestLocksDuringJoin passes locks between workers while the ring grows from three members to six. A lock
// must never have two holders, and no increment may be lost. A session that held keys before the change
// must be swept after it.
func TestLocksDuringJoin(t *testing.T) {
	t.Parallel()
	nodes, _ := openRingWithClock(t, 3, nil)
	old := newSession(t, nodes[0], backend.SessionOptions{LockDelay: backend.NoLockDelay})
	keys := numberedKeys("old/", 100)
	holdKeys(t, nodes[0], old, keys)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	const locks, workers = 3, 6
	var inside [locks]atomic.Int32
	var counted [locks]atomic.Int64
	var wg sync.WaitGroup
	work := func(w int, i *Instance) error {
		for round := w; ctx.Err() == nil; round++ {
			at := round % locks
			key, counter := fmt.Sprintf("lock/%d", at), fmt.Sprintf("count/%d", at)
			l, err := i.Lock(within(t, 3*testTimeout), backend.LockOptions{Key: key, Value: []byte(fmt.Sprint(w))})
			if err != nil {
				return fmt.Errorf("lock: %w", err)
			}
			if inside[at].Add(1) != 1 {
				return fmt.Errorf("%s has two holders", key)
			}
			e, err := i.Get(within(t, testTimeout), counter, backend.GetOptions{})
			if err != nil {
				return err
			}
			n := 1
			if e != nil {
				if _, err := fmt.Sscan(string(e.Value), &n); err != nil {
					return err
				}
				n++
			}
			if _, err = i.Put(within(t, testTimeout), counter, []byte(fmt.Sprint(n)), backend.PutOptions{}); err != nil {
				return err
			}
			counted[at].Add(1)
			inside[at].Add(-1)
			if err := l.Unlock(within(t, testTimeout)); err != nil {
				return fmt.Errorf("unlock: %w", err)
			}
		}
		return nil
	}
	var instances []*Instance
	for w := range workers {
		i := newInstance(nodes[w%3])
		instances = append(instances, i)
		wg.Go(func() {
			if err := work(w, i); err != nil {
				t.Error(err)
				stop()
			}
		})
	}
	more := join(t, nodes[0], "x", "y", "z")
	nodes = append(nodes, more...)
	awaitMembers(t, nodes, "m0", "m1", "m2", "x", "y", "z")
	last := counted[0].Load()
	eventually(t, func() bool { return ctx.Err() != nil || counted[0].Load() > last+2 }, "the lock changes hands")
	stop()
	wg.Wait()
	for at := range locks {
		require.Equal(t, fmt.Sprint(counted[at].Load()), get(t, more[0], fmt.Sprintf("count/%d", at)))
	}
	require.NoError(t, more[1].DestroySession(within(t, testTimeout), old))
	awaitRelease(t, nodes, old)
	for _, i := range instances {
		i.keeper.Close()
	}
}

// TestCreateLasting creates sessions with lifetimes below MinTTL and above MaxTTL.
func TestCreateLasting(t *testing.T) { ringtest.Virtual(t, testCreateLasting) }

func testCreateLasting(t *testing.T) {
	nodes, clock := openRingWithClock(t, 3, nil)
	i := newInstance(nodes[0])
	ids := map[time.Duration]string{}
	for _, lasts := range []time.Duration{2 * time.Second, 2 * backend.MaxTTL} {
		s, err := i.CreateLasting(within(t, testTimeout), backend.SessionOptions{TTL: time.Minute, LockDelay: backend.NoLockDelay}, lasts)
		require.NoError(t, err)
		require.Equal(t, lasts, s.TTL)
		eventually(t, func() bool { return allTrackSession(nodes, s.ID) }, "all owners track the session")
		ids[lasts] = s.ID
	}
	clock.advance(2*time.Second - time.Millisecond)
	require.True(t, sessionExists(t, nodes[1], ids[2*time.Second]))
	clock.advanceUntil(t, func() bool { return !sessionExists(t, nodes[1], ids[2*time.Second]) }, "the short session expires")
	clock.advance(backend.MaxTTL + time.Hour)
	for range 5 {
		require.True(t, sessionExists(t, nodes[2], ids[2*backend.MaxTTL]))
	}
	clock.advance(backend.MaxTTL)
	clock.advanceUntil(t, func() bool { return !sessionExists(t, nodes[1], ids[2*backend.MaxTTL]) }, "the long session expires")

	_, err := i.CreateLasting(within(t, testTimeout), backend.SessionOptions{Behavior: "keep"}, time.Hour)
	require.Equal(t, backend.Invalid, backend.CodeOf(err), "%v", err)
	require.NoError(t, i.Close())
}

// TestLockDelayIsReportedFirst locks a key with an ended session. The error must be a conflict during the
// lock delay and an invalid session afterward.
func TestLockDelayIsReportedFirst(t *testing.T) { ringtest.Virtual(t, testLockDelayIsReportedFirst) }

func testLockDelayIsReportedFirst(t *testing.T) {
	nodes, clock := openRingWithClock(t, 1, nil)
	id := newSession(t, nodes[0], backend.SessionOptions{LockDelay: time.Minute, Behavior: backend.BehaviorDelete})
	holdKeys(t, nodes[0], id, []string{"k"})
	require.NoError(t, nodes[0].DestroySession(within(t, testTimeout), id))
	take := func() backend.Code {
		_, err := nodes[0].Txn(within(t, testTimeout), []backend.TxnOp{{Verb: backend.VerbLock, Key: "k", Session: id}})
		return backend.CodeOf(err)
	}
	require.Equal(t, backend.Conflict, take())
	clock.advanceUntil(t, func() bool { return take() != backend.Conflict }, "the lock delay ends")
	require.Equal(t, backend.SessionInvalid, take())
}

// TestAnnounce checks that an agent's announcement is visible on all nodes until its session ends, and
// never appears among a host's keys.
func TestAnnounce(t *testing.T) { ringtest.Virtual(t, testAnnounce) }

func testAnnounce(t *testing.T) {
	nodes, clock := openRingWithClock(t, 3, nil)
	i := newInstance(nodes[0])
	opts := backend.SessionOptions{TTL: backend.MinTTL, LockDelay: backend.NoLockDelay, Behavior: backend.BehaviorDelete}
	first, second := newSession(t, nodes[0], opts), newSession(t, nodes[1], backend.SessionOptions{Behavior: backend.BehaviorDelete})
	var last uint64
	announced := func(n *Node, want map[string]string) {
		t.Helper()
		page, err := n.Announced(within(t, testTimeout))
		require.NoError(t, err)
		got := map[string]string{}
		for _, it := range page.Items {
			require.Equal(t, it.Name, it.Entry.Key)
			got[it.Name] = string(it.Entry.Value)
		}
		require.Equal(t, want, got)
		require.GreaterOrEqual(t, page.Index, last)
		last = page.Index
	}
	announced(nodes[2], map[string]string{})
	for _, data := range []string{"1", "2"} {
		require.NoError(t, i.Announce(within(t, testTimeout), "a", []byte(data), first))
		before := last
		announced(nodes[2], map[string]string{"a": data})
		require.Greater(t, last, before)
	}
	require.NoError(t, nodes[1].Announce(within(t, testTimeout), "b", []byte("3"), second))
	err := nodes[1].Announce(within(t, testTimeout), "a", nil, second)
	require.Equal(t, backend.Conflict, backend.CodeOf(err), "%v", err)
	err = nodes[1].Announce(within(t, testTimeout), "c", nil, "none")
	require.Equal(t, backend.SessionInvalid, backend.CodeOf(err), "%v", err)
	require.Empty(t, listNames(t, nodes[1], backend.ListQuery{}), "internal keys are visible to hosts")

	clock.advanceUntil(t, func() bool { return !sessionExists(t, nodes[1], first) }, "the session expires")
	before := last
	announced(nodes[2], map[string]string{"b": "3"})
	require.Greater(t, last, before, "the end of an announcement did not raise the index")
	_, err = i.Announced(within(t, testTimeout))
	require.NoError(t, err)
	require.NoError(t, i.Close())
}

// TestLocks checks that every member lists the keys that a session holds, with one member down.
func TestLocks(t *testing.T) { ringtest.Virtual(t, testLocks) }

func testLocks(t *testing.T) {
	nodes := openRing(t, 5)
	s, err := nodes[0].CreateSession(within(t, testTimeout), backend.SessionOptions{})
	require.NoError(t, err)
	other, err := nodes[0].CreateSession(within(t, testTimeout), backend.SessionOptions{})
	require.NoError(t, err)
	take := func(verb backend.Verb, key, id string) {
		_, err := nodes[0].Txn(within(t, testTimeout), []backend.TxnOp{{Verb: verb, Key: key, Value: []byte(key), Session: id}})
		require.NoError(t, err)
	}
	take(backend.VerbLock, "b", s.ID)
	take(backend.VerbLock, "a", s.ID)
	take(backend.VerbLock, "c", s.ID)
	take(backend.VerbUnlock, "c", s.ID)
	take(backend.VerbLock, "c", other.ID)
	require.NoError(t, nodes[4].Close())
	for _, n := range nodes[:4] {
		page, err := n.Locks(within(t, testTimeout), s.ID)
		require.NoError(t, err)
		require.False(t, page.More)
		require.Len(t, page.Items, 2)
		for i, key := range []string{"a", "b"} {
			e := page.Items[i].Entry
			require.Equal(t, []any{key, key, s.ID}, []any{page.Items[i].Name, e.Key, e.Session})
			require.NotZero(t, e.LockToken)
			require.Empty(t, e.Value)
		}
	}
	holdKeys(t, nodes[0], s.ID, numberedKeys("more/", kv.MaxLocks))
	page, err := nodes[1].Locks(within(t, testTimeout), s.ID)
	require.NoError(t, err)
	require.True(t, page.More)
	require.Len(t, page.Items, kv.MaxLocks)
	require.NoError(t, nodes[1].DestroySession(within(t, testTimeout), s.ID))
	page, err = nodes[1].Locks(within(t, testTimeout), s.ID)
	require.NoError(t, err)
	require.Empty(t, page.Items)
}

// In a ring of plugins, each deployment of the host restarts every member. That must not begin the lifetimes again.
func TestLifetimesContinueAfterRestarts(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		const lifetime, run = 5 * time.Minute, time.Minute
		cfg := Config{Name: "m", DataDir: t.TempDir(), Expect: 1}
		n := openNode(t, cfg)
		waitReady(t, n)
		opts := backend.PutOptions{ExpiresAfter: lifetime}
		id := newSession(t, n, backend.SessionOptions{TTL: lifetime})
		for _, key := range []string{"old", "rewritten"} {
			_, err := n.Put(within(t, testTimeout), key, []byte("v"), opts)
			require.NoError(t, err)
		}
		for range 4 {
			<-time.After(run)
			require.NoError(t, n.Close())
			n = openNode(t, cfg)
			waitReady(t, n)
		}
		_, err := n.Put(within(t, testTimeout), "rewritten", []byte("new"), opts)
		require.NoError(t, err)
		<-time.After(run / 2)
		require.Equal(t, "v", get(t, n, "old"), "the key has expired early")
		require.True(t, sessionExists(t, n, id), "the session has expired early")

		<-time.After(run)
		require.Empty(t, get(t, n, "old"))
		require.False(t, sessionExists(t, n, id))
		require.Equal(t, "new", get(t, n, "rewritten"))
	})
}
