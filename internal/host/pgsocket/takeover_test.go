package pgsocket

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

const leases = "sys/expire/id/"

func (s guardedServer) listLeases(folder string) []string {
	names, err := s.List(s.agent.t.Context(), leases+folder)
	require.NoError(s.agent.t, err)
	return names
}

func (s guardedServer) readLease(name string) {
	_, _, err := s.Get(s.agent.t.Context(), leases+name)
	require.NoError(s.agent.t, err)
}

func (s guardedServer) isArmed() bool {
	synctest.Wait()
	at, _ := s.deadman.state()
	return !at.IsZero()
}

// startWithLeases starts a server on a ring that has leases in the folder auth/.
func startWithLeases(t *testing.T, product string, count int) guardedServer {
	ring := newRing(t)
	for i := range count {
		_, err := ring.Put(t.Context(), fmt.Sprint(testPrefix, leases, "auth/", i), nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	return startGuarded(t, &link{Store: ring}, product, true)
}

func TestDeadmanWaitsForTheTakeover(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		s := startWithLeases(t, product, 10)
		step := func() {
			sleep(t.Context(), 3*time.Second)
			require.False(t, s.isArmed())
		}
		step()
		s.listLeases("")
		step()
		for _, name := range s.listLeases("auth/") {
			step()
			s.readLease("auth/" + name)
		}
		for range 20 { // Clients read leases too.
			s.readLease("auth/0")
			sleep(t.Context(), 100*time.Millisecond)
		}
		require.True(t, s.isArmed())
		s.listLeases("auth/")
		sleep(t.Context(), time.Second)
		require.True(t, s.isArmed(), "a term has one takeover")
	})
}

func TestEveryTakeoverEnds(t *testing.T) {
	for name, test := range map[string]struct {
		eachSecond func(s guardedServer, second int)
		within     time.Duration
	}{
		"the host lists nothing": {func(guardedServer, int) {}, takeoverPatience},
		"it leaves leases unread": {func(s guardedServer, second int) {
			if second == 0 {
				s.listLeases("auth/")
			}
		}, takeoverPatience},
		"a client keeps listing": {func(s guardedServer, _ int) { s.listLeases("auth/") }, maxTakeover},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := startWithLeases(t, cockroach, 3)
			for second := range int(test.within/time.Second) + 1 {
				test.eachSecond(s, second)
				sleep(t.Context(), time.Second)
			}
			require.True(t, s.isArmed(), name)
		})
	}
}

// The agent tells its host, so it needs no Deadman for that.
func TestFailoverStaysQuickDuringATakeover(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		s := startWithLeases(t, product, 10)
		next := startSuccessor(t, s.link.Store, product)
		for range 3 {
			s.listLeases("auth/")
			sleep(t.Context(), 2*time.Second)
		}
		require.False(t, s.isArmed())
		s.requireQuickFailover(t, next)
	})
}

func TestDeadmanSparesAnIndispensableMember(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		l := &link{Store: newRing(t)}
		l.indispensable.Store(true)
		s := startGuarded(t, l, product, true)
		sleep(t.Context(), hostTTL)
		require.False(t, s.isArmed())
		require.Equal(t, "missing", stored(t, l.Store, hostkeys.ShortLock))
		l.stall()
		sleep(t.Context(), testShortTTL+time.Second)
		l.resume()
		sleep(t.Context(), hostTTL)
		require.Equal(t, ringadmin.HostActive, s.agent.state())

		l.indispensable.Store(false) // The ring has grown.
		next := startSuccessor(t, l.Store, product)
		sleep(t.Context(), time.Second)
		require.True(t, s.isArmed())
		sleep(t.Context(), renewInterval)
		s.requireQuickFailover(t, next)
	})
}

func TestPausedHostCanFinishConnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, startActive(t, newRing(t), cockroach).agent)
		sleep(t.Context(), 2*startupTimeout)
		require.Nil(t, c.request(startup))
	})
}

func TestLeaseLoadingEndsAfterALongPause(t *testing.T) {
	forPostgreSQL(t, func(t *testing.T, product string) {
		a := startAgent(t, newRing(t))
		s := &server{Host: a.startHost(product)}
		lock := s.NewLock(hostkeys.ActiveLock, "value")
		tryUntilGranted(t, lock)
		sleep(t.Context(), hostTTL+time.Second)

		failed := loadLeases(t, s)
		renewed, err := lock.Renew(t.Context())
		require.NoError(t, err)
		require.False(t, renewed)
		require.Len(t, failed, 1)
		require.ErrorContains(t, <-failed, context.Canceled.Error())
		require.NoError(t, lock.Unlock(t.Context()))
		_, _, err = s.Get(t.Context(), leases+"a")
		require.NoError(t, err, "a standby may read leases")
	})
}
