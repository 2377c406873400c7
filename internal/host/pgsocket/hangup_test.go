package pgsocket

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// A slowWritesRing counts its puts, and holds them back until proceed is closed.
type slowWritesRing struct {
	*memory.Store
	proceed chan struct{}
	puts    atomic.Int64
}

func (r *slowWritesRing) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	r.puts.Add(1)
	select {
	case <-r.proceed:
	case <-ctx.Done():
	}
	return r.Store.Put(ctx, key, value, opts)
}

// The driver replaces the connection of a canceled write, while the agent still waits for that write's outcome.
func TestAbandonedWritesLeaveRoomForOtherRequests(t *testing.T) {
	forPostgreSQL(t, func(t *testing.T, product string) {
		ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{})}
		s := startActive(t, ring, product)
		limit := s.agent.cfg.MaxConns
		const clients = 8
		for round := range 2 * limit / clients {
			var writing sync.WaitGroup
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			for i := range clients {
				writing.Go(func() { _ = s.Put(ctx, fmt.Sprint(round, "/", i), nil) }) // It times out.
			}
			writing.Wait()
			cancel()
			synctest.Wait()
			s.DB.SetMaxIdleConns(0) // A busy host has none.
			_, err := s.List(t.Context(), "folder/")
			require.NoError(t, err)
		}
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		require.EqualValues(t, limit, ring.puts.Load(), "abandoned writes take memory, so they need a bound")

		close(ring.proceed)
		synctest.Wait()
		require.NoError(t, s.Put(t.Context(), "key", nil))
	})
}

// The driver opens a new connection before it has closed the one that it replaces.
func TestConnectionWaitsForItsPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAgent(t, newRing(t))
		var last *client
		for range a.cfg.MaxConns {
			last = connect(t, a)
		}
		time.AfterFunc(2*watchDelay, func() { _ = last.Close() })
		connect(t, a)
	})
}

const (
	mountID    = "0cdd949e-e757-8c0f-5f0a-72e07a4a61d0"
	mount      = "logical/" + mountID + "/"
	transitKey = mount + "policy/app"
)

// A client hangs up while the ring is slow. The write is reverted, or else it stays and the term ends.
func TestWhichAbandonedWritesAreReverted(t *testing.T) {
	for key, reverted := range map[string]bool{
		mount + "config/of/an/application":   true,
		transitKey:                           true, // Outside a transaction, hosts roll their memory back.
		"core/login/lockedUsers/root/a/user": true,
		"namespaces/id/core/login/user":      true,
		"sys/token/id/new":                   true,
		"core/mounts/id":                     false,
		"namespaces/id/core/namespaces/id":   false,
		"auth/" + mountID + "/config/client": false,
	} {
		synctest.Test(t, func(t *testing.T) {
			ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{})}
			s := startActive(t, ring, hostsql.Vault)
			ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
			defer hangUp()
			require.Error(t, s.Put(ctx, key, []byte("new")))
			synctest.Wait()
			close(ring.proceed)
			require.Equal(t, reverted, s.agent.state() == ringadmin.HostActive, key)
			require.Equal(t, reverted, stored(t, ring, key) == "missing", key)
		})
	}
}

// abandonOverwrite lets Vault hang up during a put, and returns the state of that server and the value that remains.
// The ring also has the other keys.
func abandonOverwrite(t *testing.T, key, before, after string, others ...string) (state, value string) {
	ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{})}
	for _, key := range append(others, key) {
		_, err := ring.Store.Put(t.Context(), testPrefix+key, []byte(before), backend.PutOptions{})
		require.NoError(t, err)
	}
	s := startActive(t, ring, hostsql.Vault)
	ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
	defer hangUp()
	require.Error(t, s.Put(ctx, key, []byte(after)))
	synctest.Wait()
	close(ring.proceed)
	return s.agent.state(), stored(t, ring, key)
}

// A server that has failed to mark a token as revoked answers the client's next attempt with success, and writes nothing.
func TestAbandonedRevocationStays(t *testing.T) {
	for key, want := range map[string]string{
		"sys/token/id/a":               "revoked",
		"namespaces/id/sys/token/id/a": "revoked",
		mount + "sys/token/id/a":       "valid",
	} {
		synctest.Test(t, func(t *testing.T) {
			state, value := abandonOverwrite(t, key, "valid", "revoked")
			require.Equal(t, ringadmin.HostActive, state, key)
			require.Equal(t, want, value, key)
		})
	}
}

// The server's cache would hide that revocation for the rest of the term. Only a token with children cannot be one whose
// use an ordinary client has abandoned.
func TestAbandonedRevocationOfAParentEndsTheTerm(t *testing.T) {
	for _, c := range []struct {
		token, child string
		stepsDown    bool
	}{
		{"sys/token/id/h1", "sys/token/parent/h1/h2", true},
		{"namespaces/id/sys/token/id/h1", "namespaces/id/sys/token/parent/h1/h2.id", true},
		{"sys/token/id/h1", "sys/token/parent/h12/h2", false},
		{"sys/token/id/h2", "sys/token/parent/h1/h2", false},
		{"namespaces/id/sys/token/id/h1", "sys/token/parent/h1/h2", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{})}
			for _, key := range []string{c.token, c.child} {
				_, err := ring.Store.Put(t.Context(), testPrefix+key, []byte("valid"), backend.PutOptions{})
				require.NoError(t, err)
			}
			s := startActive(t, ring, hostsql.Vault)
			ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
			defer hangUp()
			require.Error(t, s.Put(ctx, c.token, []byte("revoked")))
			synctest.Wait()
			close(ring.proceed)
			require.Equal(t, c.stepsDown, s.agent.state() != ringadmin.HostActive, c)
			require.Equal(t, "revoked", stored(t, ring, c.token), c)
		})
	}
}

// A txnRing calls before ahead of each transaction that changes a mount, and fails it with any error from that.
type txnRing struct {
	*memory.Store
	before func() error
}

func (r txnRing) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if strings.Contains(ops[0].Key, mount) {
		if err := r.before(); err != nil {
			return nil, err
		}
	}
	return r.Store.Txn(ctx, ops)
}

// storeOld gives a key the value "old", without any delay or failure.
func (r txnRing) storeOld(t *testing.T, key string) {
	_, err := r.Store.Put(t.Context(), testPrefix+key, []byte("old"), backend.PutOptions{})
	require.NoError(t, err)
}

// OpenBao uses a rotated transit key, a role's password and a mount's settings whether or not their commit has succeeded.
func TestAbandonedKeyEndsTheTerm(t *testing.T) {
	for _, key := range []string{transitKey, mount + "static-role/app", mount + "config/db", mount + mountID + "/config"} {
		for commits, want := range map[bool]string{true: "new", false: "old"} {
			synctest.Test(t, func(t *testing.T) {
				ring := slowTxns(t)
				ring.storeOld(t, key)
				s := startActive(t, ring, hostsql.OpenBao)
				ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
				defer hangUp()
				tx, err := s.Begin(ctx, false)
				require.NoError(t, err)
				require.NoError(t, tx.Put(ctx, key, []byte("new")))
				if commits {
					require.Error(t, tx.Commit(ctx))
				}
				sleep(t.Context(), 2*time.Second)
				require.NotEqual(t, ringadmin.HostActive, s.agent.state(), key)
				require.Equal(t, want, stored(t, ring, key), key)
				_, err = s.Begin(t.Context(), false)
				require.ErrorContains(t, err, "does not hold the lock", "an encryption begins with this")
			})
		}
	}
}

func TestRefusedKeyEndsTheTerm(t *testing.T) {
	for key, staysActive := range map[string]bool{transitKey: false, mount + mountID + "/versions/a": true} {
		synctest.Test(t, func(t *testing.T) {
			ring := txnRing{newRing(t), func() error { return errNoRoom }}
			ring.storeOld(t, key)
			s := startActive(t, ring, hostsql.OpenBao)
			tx, err := s.Begin(t.Context(), false)
			require.NoError(t, err)
			require.NoError(t, tx.Put(t.Context(), key, []byte("larger")))
			require.Error(t, tx.Commit(t.Context()))
			require.Equal(t, staysActive, s.agent.state() == ringadmin.HostActive, key)
		})
	}
}

func TestConflictOverAKeyCausesNoFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.OpenBao)
		require.NoError(t, s.Put(t.Context(), transitKey, []byte("old")))
		tx, err := s.Begin(t.Context(), false)
		require.NoError(t, err)
		_, _, err = tx.Get(t.Context(), transitKey)
		require.NoError(t, err)
		require.NoError(t, s.Put(t.Context(), transitKey, []byte("first")))
		require.NoError(t, tx.Put(t.Context(), transitKey, []byte("second")))
		require.Error(t, tx.Commit(t.Context()))
		require.Equal(t, ringadmin.HostActive, s.agent.state())
	})
}

func TestAbandonedRootPasswordStays(t *testing.T) {
	for other, want := range map[string]string{mount + "wal/1": "new", "logical/other/wal/1": "old"} {
		synctest.Test(t, func(t *testing.T) {
			state, value := abandonOverwrite(t, mount+"config/db", "old", "new", other)
			require.Equal(t, want, value)
			require.Equal(t, want == "old", state == ringadmin.HostActive)
		})
	}
}

// Vault forgets a failed rotation of a transit key, but remembers a failed trim.
func TestAbandonedTrimEndsTheTerm(t *testing.T) {
	for _, test := range []struct {
		versions, otherKey string
		staysActive        bool
	}{
		{"1 2 3", "policy/app", true},
		{"2", "policy/app", false},
		{"2", "policy/other", true}, // a secret of kv version 1
	} {
		synctest.Test(t, func(t *testing.T) {
			state, value := abandonOverwrite(t, mount+"archive/app", "1 2", test.versions, mount+test.otherKey)
			require.Equal(t, test.staysActive, state == ringadmin.HostActive, test)
			require.Equal(t, "1 2", value)
		})
	}
}

// Vault stores the trimmed archive, and then the policy that says where the archive begins.
func TestAbandonedEndOfATrimStays(t *testing.T) {
	const archive, policy = mount + "archive/app", mount + "policy/app"
	type put struct{ key, value string }
	for name, test := range map[string]struct {
		earlier []put
		want    string
	}{
		"trim":          {[]put{{archive, "2"}}, "new"},
		"rotation":      {[]put{{archive, "1 2 3"}}, "old"},
		"repeated trim": {[]put{{archive, "2"}, {archive, "2"}}, "new"},
		"finished trim": {[]put{{archive, "2"}, {policy, "old"}}, "old"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{}, 1)}
			s := startActive(t, ring, hostsql.Vault)
			for _, p := range append([]put{{archive, "1 2"}, {policy, "old"}}, test.earlier...) {
				ring.proceed <- struct{}{}
				require.NoError(t, s.Put(t.Context(), p.key, []byte(p.value)))
			}
			ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
			defer hangUp()
			require.Error(t, s.Put(ctx, policy, []byte("new")))
			synctest.Wait()
			close(ring.proceed)
			require.Equal(t, test.want == "old", s.agent.state() == ringadmin.HostActive, name)
			require.Equal(t, test.want, stored(t, ring, policy), name)
		})
	}
}

func TestRefusedReversal(t *testing.T) {
	for overload, want := range map[time.Duration]string{5 * time.Second: "missing", time.Hour: "new"} {
		synctest.Test(t, func(t *testing.T) {
			var first time.Time
			ring := txnRing{newRing(t), func() error {
				if first.IsZero() {
					first = time.Now()
					sleep(t.Context(), 2*time.Second)
				} else if time.Since(first) < overload {
					return backend.Errorf(backend.NotReady, "", "overloaded")
				}
				return nil
			}}
			s := startActive(t, ring, hostsql.OpenBao)
			ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
			defer hangUp()
			tx, err := s.Begin(ctx, false)
			require.NoError(t, err)
			require.NoError(t, tx.Put(ctx, mount+"secret", []byte("new")))
			require.Error(t, tx.Commit(ctx))
			sleep(t.Context(), 2*time.Minute)
			require.Equal(t, want, stored(t, ring, mount+"secret"))
			require.Equal(t, want == "missing", s.agent.state() == ringadmin.HostActive)
		})
	}
}
