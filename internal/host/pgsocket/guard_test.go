package pgsocket

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

const testShortTTL = 4 * time.Second

// A link is one agent's way to the ring. While it is stalled, what the locks and the mirror need gets no answer.
type link struct {
	*memory.Store
	// resumed is nil unless the link is stalled.
	resumed atomic.Pointer[chan struct{}]
	// losesShortLockAnswer makes the outcome of acquiring the short lock unknown.
	losesShortLockAnswer bool
	// losesShortLockRequest is cleared when that has happened once.
	losesShortLockRequest atomic.Bool
	// refuses makes the calls fail at once during a stall, and hangsOnRemoval keeps the short lock from being removed.
	refuses, hangsOnRemoval bool
	// ttl, if not 0, replaces testShortTTL.
	ttl time.Duration
	// indispensable is what the agent knows of its member.
	indispensable atomic.Bool
}

func (l *link) stall() { l.resumed.Store(new(make(chan struct{}))) }

func (l *link) resume() { close(*l.resumed.Swap(nil)) }

func (l *link) pass(ctx context.Context) error {
	resumed := l.resumed.Load()
	if resumed == nil {
		return ctx.Err()
	}
	if l.refuses {
		return backend.Errorf(backend.NoQuorum, "", "unreachable")
	}
	select {
	case <-*resumed:
		return nil
	case <-ctx.Done():
		return backend.Errorf(backend.NoQuorum, "", "stalled: %w", ctx.Err())
	}
}

// over makes a call whose request and answer both have to pass the link.
func over[T any](ctx context.Context, l *link, call func() (T, error)) (none T, _ error) {
	if err := l.pass(ctx); err != nil {
		return none, err
	}
	v, err := call()
	if err := l.pass(ctx); err != nil {
		return none, err
	}
	return v, err
}

func (l *link) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	return over(ctx, l, func() (*backend.Session, error) { return l.Store.CreateSession(ctx, opts) })
}

func (l *link) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	return over(ctx, l, func() (*backend.Session, error) { return l.Store.RenewSession(ctx, id) })
}

func (l *link) DestroySession(ctx context.Context, id string) error {
	_, err := over(ctx, l, func() (any, error) { return nil, l.Store.DestroySession(ctx, id) })
	return err
}

func (l *link) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return over(ctx, l, func() (*backend.Entry, error) { return l.Store.Get(ctx, key, opts) })
}

func (l *link) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if l.hangsOnRemoval && ops[0].Key == testPrefix+hostkeys.ShortLock && ops[0].Verb == backend.VerbUnlock {
		<-ctx.Done()
		return nil, backend.Errorf(backend.UnknownOutcome, ops[0].Key, "no answer: %w", ctx.Err())
	}
	isShortLock := ops[0].Key == testPrefix+hostkeys.ShortLock && ops[0].Verb == backend.VerbLock
	if isShortLock && l.losesShortLockRequest.Swap(false) {
		return nil, backend.Errorf(backend.UnknownOutcome, ops[0].Key, "the request was lost")
	}
	r, err := over(ctx, l, func() (*backend.TxnResult, error) { return l.Store.Txn(ctx, ops) })
	if isShortLock && l.losesShortLockAnswer {
		return nil, backend.Errorf(backend.UnknownOutcome, ops[0].Key, "the answer was lost")
	}
	return r, err
}

func (l *link) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	return over(ctx, l, func() (uint64, error) { return l.Store.Watch(ctx, q) })
}

func (l *link) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	return over(ctx, l, func() (*backend.ChangesResult, error) { return l.Store.Changes(ctx, q) })
}

// A fakeDeadman records when the kernel would kill the agent.
type fakeDeadman struct {
	mu sync.Mutex
	// at is zero while the timer is stopped. fired is set once it has passed.
	at    time.Time
	fired bool
}

func (d *fakeDeadman) Reset(after time.Duration) { d.set(time.Now().Add(after)) }

func (d *fakeDeadman) Stop() { d.set(time.Time{}) }

func (d *fakeDeadman) set(at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fired = d.fired || !d.at.IsZero() && !time.Now().Before(d.at)
	d.at = at
}

func (d *fakeDeadman) state() (at time.Time, fired bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.at, d.fired
}

// A guardedServer is active, and its agent has the settings that are the default on Linux.
type guardedServer struct {
	*server
	link    *link
	deadman *fakeDeadman
}

// startGuarded requires that the Deadman never fires, since no agent of a test hangs. With a pool of one connection,
// each renewal is answered early.
func startGuarded(t *testing.T, l *link, product string, hasSpare bool) guardedServer {
	a, deadman := startAgent(t, l), &fakeDeadman{}
	a.stop()
	a.cfg.Deadman, a.cfg.ShortTTL = deadman, cmp.Or(l.ttl, testShortTTL)
	a.cfg.IsIndispensable = l.indispensable.Load
	a.start()
	h := a.startHost(product)
	if hasSpare {
		spare(t, h)
	}
	s := campaign(a, h)
	<-s.active
	t.Cleanup(func() {
		deadman.Stop()
		_, fired := deadman.state()
		require.False(t, fired, "the kernel would have killed an agent that runs")
	})
	return guardedServer{s, l, deadman}
}

// startSuccessor starts a standby without delay.
func startSuccessor(t *testing.T, ring Node, product string) *server {
	a := startAgent(t, ring)
	return campaign(a, a.startHost(product))
}

func (s guardedServer) requireTold(t *testing.T) {
	t.Helper()
	select {
	case <-s.lost:
	default:
		t.Fatal("two servers are active")
	}
}

// forMomentsOfATerm runs a test for moments before the first renewal, and in all phases of the later ones.
func forMomentsOfATerm(t *testing.T, test func(t *testing.T, product string, at time.Duration)) {
	for at := 50 * time.Millisecond; at < 12*time.Second; at += 1245 * time.Millisecond {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			forBothHosts(t, func(t *testing.T, product string) { test(t, product, at) })
		})
	}
}

// A host answers from its cache until it is told, also before its first renewal, and after one that was answered early.
func TestHostIsToldBeforeItsSuccessorIsActive(t *testing.T) {
	for _, hasSpare := range []bool{true, false} {
		forMomentsOfATerm(t, func(t *testing.T, product string, at time.Duration) {
			ring := newRing(t)
			old := startGuarded(t, &link{Store: ring}, product, hasSpare)
			next := startSuccessor(t, ring, product)
			sleep(t.Context(), at)
			old.link.stall()
			began := time.Now()
			defer old.link.resume()

			<-next.active
			old.requireTold(t)
			if hasSpare && at > renewInterval {
				require.LessOrEqual(t, time.Since(began), testShortTTL+prompt)
			}
		})
	}
}

// An agent that hangs after the takeover leaves the Deadman as it was.
func TestDeadmanFiresBeforeTheSuccessorIsActive(t *testing.T) {
	for _, ttl := range []time.Duration{backend.MinFencedTTL, testShortTTL, backend.MinTTL - time.Second} {
		forMomentsOfATerm(t, func(t *testing.T, product string, at time.Duration) {
			ring := newRing(t)
			old := startGuarded(t, &link{Store: ring, ttl: ttl}, product, true)
			next := startSuccessor(t, ring, product)
			old.listLeases("")
			sleep(t.Context(), 2*leaseLoadingPause+takeoverCheck+at)
			old.link.stall()
			defer old.link.resume()
			killed, _ := old.deadman.state()
			require.Greater(t, time.Until(killed), ttl*3/4, "a shorter stall must not be fatal")

			<-next.active
			require.False(t, killed.After(time.Now()), "the agent would be killed %v too late", time.Until(killed))
		})
	}
}

func TestShortStallCausesNoFailover(t *testing.T) {
	for _, refuses := range []bool{false, true} {
		forMomentsOfATerm(t, func(t *testing.T, product string, at time.Duration) {
			ring := newRing(t)
			s := startGuarded(t, &link{Store: ring, refuses: refuses}, product, true)
			startSuccessor(t, ring, product)
			sleep(t.Context(), at)
			s.link.stall()
			sleep(t.Context(), 2850*time.Millisecond)
			s.link.resume()
			sleep(t.Context(), hostTTL)
			require.Equal(t, ringadmin.HostActive, s.agent.state())
		})
	}
}

// With one connection, the agent tries to remove the short lock at each renewal.
func TestFailingRemovalOfTheShortLockEndsNoTerm(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		s := startGuarded(t, &link{Store: ring, hangsOnRemoval: true}, product, false)
		next := startSuccessor(t, ring, product)
		sleep(t.Context(), 3*hostTTL)
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		s.requireQuickFailover(t, next)
	})
}

// Another session holds the key, so only the long lock counts.
func TestRefusedShortLockDoesNotCount(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		_, err := ring.Lock(t.Context(), backend.LockOptions{Key: testPrefix + hostkeys.ShortLock})
		require.NoError(t, err)
		s := startGuarded(t, &link{Store: ring}, product, true)
		sleep(t.Context(), renewInterval+time.Second)
		s.link.stall()
		sleep(t.Context(), testShortTTL+time.Second)
		s.link.resume()
		sleep(t.Context(), hostTTL)
		require.Equal(t, ringadmin.HostActive, s.agent.state())
	})
}

// An older agent or an adapter asks only for the long lock.
func TestOlderSuccessorWaitsForTheLongLock(t *testing.T) {
	forMomentsOfATerm(t, func(t *testing.T, product string, at time.Duration) {
		ring := newRing(t)
		old := startGuarded(t, &link{Store: ring}, product, true)
		sleep(t.Context(), at)
		old.link.stall()
		defer old.link.resume()
		began := time.Now()
		_, err := ring.Lock(t.Context(), backend.LockOptions{Key: testPrefix + hostkeys.ActiveLock})
		require.NoError(t, err)
		old.requireTold(t)
		require.Greater(t, time.Since(began), backend.MinTTL*6/10)
	})
}

func TestUnconfirmedShortLockCounts(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		s := startGuarded(t, &link{Store: ring, losesShortLockAnswer: true}, product, true)
		next := startSuccessor(t, ring, product)
		sleep(t.Context(), 2*hostTTL+time.Second)
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		s.requireQuickFailover(t, next)
	})
}

// requireQuickFailover cuts a server off, and requires that its short lock counts.
func (s guardedServer) requireQuickFailover(t *testing.T, next *server) {
	t.Helper()
	s.link.stall()
	defer s.link.resume()
	began := time.Now()
	<-next.active
	s.requireTold(t)
	require.LessOrEqual(t, time.Since(began), testShortTTL+prompt)
}

func TestLostRequestForTheShortLockIsRepeated(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		l := &link{Store: newRing(t)}
		l.losesShortLockRequest.Store(true)
		s := startGuarded(t, l, product, true)
		next := startSuccessor(t, l.Store, product)
		sleep(t.Context(), 2*renewInterval+time.Second)
		s.requireQuickFailover(t, next)
	})
}

// Each hang-up closes a connection, so a quiet host can be left with only its renewal's connection.
func TestIdleHostKeepsTheShortLock(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		s := startGuarded(t, &link{Store: ring}, product, true)
		next := startSuccessor(t, ring, product)
		sleep(t.Context(), renewInterval+time.Second)
		require.NoError(t, s.Put(t.Context(), "key", nil))
		sleep(t.Context(), time.Second)
		s.DB.SetMaxIdleConns(0)
		s.DB.SetMaxIdleConns(2)
		sleep(t.Context(), hostTTL)
		s.requireQuickFailover(t, next)
	})
}

// From the answer to a renewal on, requests keep all connections for six seconds or more, and the next renewal waits for one.
func TestHostWithAFullPoolIsToldInTime(t *testing.T) {
	for cutAfterAnswer, unconfirmed := range map[time.Duration]bool{-time.Second: false, time.Second: false, 2 * time.Second: true} {
		forBothHosts(t, func(t *testing.T, product string) {
			ring := newRing(t)
			old := startGuarded(t, &link{Store: ring, losesShortLockAnswer: unconfirmed}, product, true)
			next := startSuccessor(t, ring, product)
			old.DB.SetMaxOpenConns(2)
			sleep(t.Context(), 2*renewInterval-2*time.Second)
			for range 2 { // The second waits for the renewal's connection, and gets it before the next renewal does.
				go func() {
					if c, err := old.DB.Conn(t.Context()); err == nil {
						sleep(t.Context(), 8*time.Second)
						_ = c.Close()
					}
				}()
			}
			sleep(t.Context(), 2*time.Second+cutAfterAnswer)
			old.link.stall()
			defer old.link.resume()
			<-next.active
			old.requireTold(t)
		})
	}
}

func TestCopiedShortLockEndsNoTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		original := startGuarded(t, &link{Store: ring}, cockroach, true)
		sleep(t.Context(), renewInterval+time.Second)
		_, err := ring.Put(t.Context(), "copy/"+hostkeys.ShortLock, []byte(stored(t, ring, hostkeys.ShortLock)), backend.PutOptions{})
		require.NoError(t, err)
		for range 2 {
			a := startAgent(t, ring)
			a.stop()
			a.cfg.Prefix = "copy/"
			a.start()
			campaign(a, a.startHost(cockroach))
		}
		sleep(t.Context(), hostTTL)
		require.Equal(t, ringadmin.HostActive, original.agent.state())
	})
}

func TestMirrorEndsWithTheShortLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		old := startGuarded(t, &link{Store: ring}, cockroach, true)
		next := startSuccessor(t, ring, cockroach)
		require.NoError(t, old.Put(t.Context(), "token", []byte("valid")))
		sleep(t.Context(), renewInterval+time.Second)
		old.link.stall()
		defer old.link.resume()
		<-next.active
		require.NoError(t, next.Delete(t.Context(), "token"))
		_, _, err := old.Get(t.Context(), "token")
		require.ErrorContains(t, err, context.Canceled.Error())
	})
}

// The end of a term leaves nothing that could kill the agent or end the next term, and the host never sees the key.
func TestShortLockEndsWithItsTerm(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		s := startGuarded(t, &link{Store: ring}, product, true)
		sleep(t.Context(), renewInterval+time.Second)
		require.NotEqual(t, "missing", stored(t, ring, hostkeys.ShortLock))
		_, found, err := s.Get(t.Context(), hostkeys.ShortLock)
		require.NoError(t, err)
		require.False(t, found)

		require.NoError(t, s.lock.Unlock(t.Context()))
		synctest.Wait()
		at, _ := s.deadman.state()
		require.Zero(t, at)

		next := startGuarded(t, &link{Store: ring}, product, true)
		last := startSuccessor(t, ring, product)
		sleep(t.Context(), hostTTL)
		require.Equal(t, ringadmin.HostActive, next.agent.state())
		next.requireQuickFailover(t, last)
	})
}

// loadLeases reads leases as a host does after its takeover, and returns a channel for the error that ends that.
func loadLeases(t *testing.T, s *server) <-chan error {
	failed := make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			sleep(t.Context(), 10*time.Millisecond)
			_, _, err = s.Get(t.Context(), "namespaces/id/sys/expire/id/auth/token/create/h1")
		}
		failed <- err
	}()
	return failed
}

func TestLeaseLoadingEndsBeforeTheStepDown(t *testing.T) {
	forPostgreSQL(t, func(t *testing.T, product string) {
		s := startGuarded(t, &link{Store: newRing(t)}, product, true)
		failed := loadLeases(t, s.server)
		sleep(t.Context(), renewInterval+time.Second)
		_, err := s.DB.ExecContext(t.Context(), customTable, "/", "key")
		require.Error(t, err)

		<-s.lost
		require.Len(t, failed, 1)
		require.ErrorContains(t, <-failed, context.Canceled.Error())
		require.NoError(t, s.lock.Unlock(t.Context()))
		_, _, err = s.Get(t.Context(), "sys/expire/id/a")
		require.NoError(t, err, "a standby may read leases")
	})
}

// The ring answers again just after the agent has given up, while it still holds the answer back for the leases.
func TestLeaseLoadingDelaysTheSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		old := startGuarded(t, &link{Store: ring}, hostsql.OpenBao, true)
		next := startStandby(t, ring, hostsql.OpenBao)
		loadLeases(t, old.server)
		sleep(t.Context(), renewInterval)
		old.link.stall()
		for old.agent.state() == ringadmin.HostActive {
			sleep(t.Context(), time.Millisecond)
		}
		old.link.resume()
		<-next.active
		synctest.Wait()
		old.requireTold(t)
	})
}
