package pgsocket

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

const token = "sys/token/id/a"

// refuseFor makes a ring fail all puts for a while.
func (r *scriptedRing) refuseFor(d time.Duration, err error) {
	end := time.Now().Add(d)
	r.put = func(store func() error) error {
		if time.Now().Before(end) {
			return err
		}
		return store()
	}
}

// A server that goes on after a failed revocation answers the next attempt with success.
func TestRefusedWrite(t *testing.T) {
	const archive, secret = mount + "archive/app", mount + "secret"
	const active, steppedDown = ringadmin.HostActive, ringadmin.HostConnected
	for name, test := range map[string]struct {
		key, value string
		err        error
		lasts      time.Duration
		want       fate
	}{
		"a revocation outlasts an overload":       {token, "new", errOverloaded, 50 * time.Second, fate{"new", active}},
		"a revocation outlasts an exhausted disk": {token, "new", errNoRoom, 50 * time.Second, fate{"new", active}},
		"so does a trim":                          {archive, "2", errNoRoom, 50 * time.Second, fate{"2", active}},
		"a revocation ends the term":              {token, "new", errNoRoom, time.Hour, fate{"old", steppedDown}},
		"a secret outlasts an overload":           {secret, "new", errOverloaded, 50 * time.Second, fate{"new", active}},
		"a node that takes nothing ends the term": {secret, "new", errOverloaded, time.Hour, fate{"old", steppedDown}},
		"a secret fails on a full disk":           {secret, "new", errNoRoom, time.Hour, fate{"old", active}},
		"so does a rotation":                      {archive, "1 2 3", errNoRoom, time.Hour, fate{"old", active}},
		"so does a login":                         {"sys/token/id/b", "new", errNoRoom, time.Hour, fate{"missing", active}},
	} {
		t.Run(name, func(t *testing.T) {
			forBothHosts(t, func(t *testing.T, product string) {
				ring := newScriptedRing(t)
				s := startActive(t, ring, product)
				spare(t, s.Host)
				for _, key := range []string{token, archive, secret} {
					require.NoError(t, s.Put(t.Context(), key, []byte("old")))
				}
				ring.refuseFor(test.lasts, test.err)
				err := s.Put(t.Context(), test.key, []byte(test.value))
				require.Equal(t, test.want.value == test.value, err == nil, err)
				require.Equal(t, test.want, fate{stored(t, ring, test.key), s.agent.state()})
			})
		})
	}
}

// For minutes, the ring takes only small writes, and more clients send large ones than the host has connections.
func TestSheddingCausesNoFailover(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := sheddingRing{newRing(t)}
		s := startActive(t, ring, product)
		s.DB.SetMaxOpenConns(24)
		s.DB.SetMaxIdleConns(24)
		overload, end := context.WithTimeout(t.Context(), 2*time.Minute)
		defer end()
		var clients sync.WaitGroup
		for i := range 48 {
			clients.Go(func() {
				for overload.Err() == nil {
					_ = s.Put(t.Context(), fmt.Sprint(mount, i), []byte("large")) // It fails.
					sleep(overload, 2*time.Second)
				}
			})
		}
		for overload.Err() == nil {
			require.NoError(t, s.Put(t.Context(), token, nil))
			sleep(t.Context(), 5*time.Second)
		}
		defer clients.Wait()
		defer s.agent.stop()
		require.Equal(t, ringadmin.HostActive, s.agent.state())
	})
}

// A sheddingRing refuses all values that are not empty.
type sheddingRing struct{ *memory.Store }

func (r sheddingRing) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if len(value) > 0 {
		return 0, errOverloaded
	}
	return r.Store.Put(ctx, key, value, opts)
}

func TestRevocationWaitsForTheBacklog(t *testing.T) {
	forPostgreSQL(t, func(t *testing.T, product string) {
		ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{})}
		s := startActive(t, ring, product)
		var clients sync.WaitGroup
		for i := range s.agent.cfg.MaxConns {
			clients.Go(func() { s.abandon(fmt.Sprint("key/", i), "") })
			sleep(t.Context(), 100*time.Millisecond)
		}
		clients.Wait()
		sleep(t.Context(), time.Second)
		require.ErrorContains(t, s.Put(t.Context(), "key", nil), errBacklog.Error())
		time.AfterFunc(time.Second, func() { close(ring.proceed) })
		require.NoError(t, s.Put(t.Context(), token, []byte("revoked")))
	})
}

func TestAbandonedRevocationIsStoredAfterItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newScriptedRing(t)
		ring.put = after(t, 2*time.Second)
		s := startActive(t, ring, hostsql.OpenBao)
		first := make(chan error, 1)
		go func() { first <- s.Put(t.Context(), token, []byte("valid")) }()
		synctest.Wait()
		s.abandon(token, "revoked")
		sleep(t.Context(), 4*time.Second)
		require.NoError(t, <-first)
		require.Equal(t, "revoked", stored(t, ring, token))
	})
}

// Early in a term, no renewal is waiting through which the host could be told at once.
func TestHostIsToldBeforeARevocationFails(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		s := startActive(t, ring, product)
		evict(t, ring)
		require.ErrorContains(t, s.Put(t.Context(), token, []byte("revoked")), context.Canceled.Error())
		synctest.Wait()
		guardedServer{server: s}.requireTold(t)
	})
}
