package pgsocket

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// A cluster changes its stanza one server at a time, in either direction.
func TestVaultsStoragesShareKeysAndLock(t *testing.T) {
	for first, second := range map[string]string{hostsql.Vault: cockroach, cockroach: hostsql.Vault} {
		synctest.Test(t, func(t *testing.T) {
			ring := newRing(t)
			old, next := startActive(t, ring, first), startStandby(t, ring, second)
			for _, key := range []string{"top", "a/key", "a/gone", "a/b/c/deep", "a/b/other", "a_/x", "a%/x"} {
				require.NoError(t, old.Put(t.Context(), key, []byte(key)))
			}
			require.NoError(t, old.Delete(t.Context(), "a/gone"))
			held, value, err := next.lock.Value(t.Context())
			require.NoError(t, err)
			require.True(t, held)
			require.Equal(t, "value", value)
			require.Error(t, next.Put(t.Context(), "top", nil))

			require.NoError(t, old.lock.Unlock(t.Context()))
			<-next.active
			require.Error(t, old.Put(t.Context(), "top", nil))
			got, _, err := next.Get(t.Context(), "a/b/c/deep")
			require.NoError(t, err)
			require.Equal(t, "a/b/c/deep", string(got))
			for prefix, want := range map[string][]string{
				"": {"a%/", "a/", "a_/", "core/", "top"}, "a/": {"b/", "key"}, "a_/": {"x"}, "a%/": {"x"}, "none/": nil,
			} {
				names, err := next.List(t.Context(), prefix)
				require.NoError(t, err)
				require.ElementsMatch(t, want, names, prefix)
			}
		})
	}
}

func TestStatusAdvisesVaultsNewStanza(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		_, found := startActive(t, newRing(t), product).agent.Status()
		if product == hostsql.Vault {
			require.Equal(t, []problem.Problem{oldStanza}, found)
		} else {
			require.Empty(t, found)
		}
	})
}

// Vault's unlock names no identity, and must not release the lock of another server.
func TestCockroachUnlockEndsOnlyItsOwnClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		active, standby := startActive(t, ring, cockroach), startStandby(t, ring, cockroach)
		require.NoError(t, standby.lock.Unlock(t.Context()))
		require.NoError(t, active.NewLock(hostkeys.InitLock, "").Unlock(t.Context()))
		sleep(t.Context(), hostTTL)
		require.Equal(t, ringadmin.HostActive, active.agent.state())
	})
}

// A later Vault may pass its context to the driver. It would then believe that a stored write has failed.
func TestAbandonedCockroachWriteEndsTheTerm(t *testing.T) {
	const statement = "pgx_0"
	for name, test := range map[string]struct {
		giveUp   func(*driver)
		answered bool
		want     string
	}{
		"goodbye during the write": {(*driver).sayGoodbye, false, ringadmin.HostConnected},
		"cancel during the write":  {(*driver).cancel, false, ringadmin.HostConnected},
		"cancel after the answer":  {(*driver).cancel, true, ringadmin.HostConnected},
		"goodbye after the answer": {(*driver).sayGoodbye, true, ringadmin.HostActive},
	} {
		synctest.Test(t, func(t *testing.T) {
			ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{}, 1)}
			s := startActive(t, ring, cockroach)
			d := startDriver(s.agent, otherStatement)
			d.send(&pgproto3.Parse{Name: statement, Query: hostsql.CockroachPut}, &pgproto3.Sync{})
			if test.answered {
				ring.proceed <- struct{}{}
			}
			d.send(&pgproto3.Bind{
				PreparedStatement: statement, ParameterFormatCodes: []int16{pgproto3.BinaryFormat},
				Parameters: [][]byte{[]byte("key"), []byte("new")},
			}, &pgproto3.Execute{}, &pgproto3.Sync{})
			test.giveUp(d)
			sleep(t.Context(), 2*watchDelay)
			close(ring.proceed)
			require.Equal(t, test.want, s.agent.state(), name)
			require.Equal(t, "new", stored(t, ring, "key"), "nothing is reverted")
		})
	}
}

// The names that end a term on storage "postgresql" mean nothing here, and a slow write is answered in the end.
func TestSlowCockroachWriteEndsNoTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{})}
		s := startActive(t, ring, cockroach)
		time.AfterFunc(2*time.Second, func() { close(ring.proceed) })
		require.NoError(t, s.Put(t.Context(), "core/mounts", []byte("new")))
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		require.Equal(t, "new", stored(t, ring, "core/mounts"))
	})
}

// pgx 4 drops its prepared statements whenever the pool closes a connection.
func TestDeallocateIsNoMistake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), cockroach)
		c := connect(t, s.agent)
		require.Nil(t, c.request(&pgproto3.Parse{Name: "pgx_0", Query: hostsql.CockroachGet}, &pgproto3.Sync{}))
		require.Nil(t, c.request(&pgproto3.Query{String: `deallocate "pgx_0"`}))
		require.NotNil(t, c.request(&pgproto3.Describe{ObjectType: 'S', Name: "pgx_0"}, &pgproto3.Sync{}))
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		require.Empty(t, s.agent.problems())
	})
}
