package pgsocket

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

var customTable = strings.Replace(hostsql.Delete, "openbao_kv_store", "custom", 1)

func TestUnsealNeedsTheLock(t *testing.T) {
	for _, tc := range []struct {
		name             string
		before           func(*testing.T, *pghost.Host)
		refused, problem bool
	}{
		{"without ha_enabled", func(*testing.T, *pghost.Host) {}, true, true},
		{"with the lock", func(t *testing.T, h *pghost.Host) { tryUntilGranted(t, h.NewLock(hostkeys.ActiveLock, "")) }, false, false},
		{"a migration", func(t *testing.T, h *pghost.Host) { require.NoError(t, h.Put(t.Context(), hostkeys.Migration, nil)) }, false, false},
		{"auto-unseal", func(t *testing.T, h *pghost.Host) {
			require.NoError(t, h.Put(t.Context(), hostkeys.RecoveryConfig, nil))
		}, false, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ring := newRing(t)
				a := startAgent(t, ring)
				h := a.startHost(hostsql.Vault)
				_, _, err := h.Get(t.Context(), hostkeys.WrappingKey)
				require.NoError(t, err, "an initialization looks for the key")

				initialize(t, ring)
				tc.before(t, h)
				_, found, err := h.Get(t.Context(), hostkeys.WrappingKey)
				require.Equal(t, tc.refused, !found)
				if tc.refused {
					require.ErrorContains(t, err, `set ha_enabled = "true"`)
				}
				require.Equal(t, tc.problem, len(a.problems()) == 1)
			})
		})
	}
}

func TestUnsealBesideAnActiveServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		startActive(t, ring, hostsql.Vault)
		a := startAgent(t, ring)
		err := a.startHost(hostsql.Vault).Put(t.Context(), hostkeys.FeatureFlags, nil)
		require.ErrorContains(t, err, `set ha_enabled = "true"`)
		require.Equal(t, []string{withoutHA.Message}, a.problems())
	})
}

func TestUnknownStatementMakesTheHostYield(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		old := startActive(t, ring, product)
		next := startStandby(t, ring, product)
		_, err := old.DB.ExecContext(t.Context(), customTable, "/", "key")
		require.ErrorContains(t, err, "remove table and ha_table")
		require.Equal(t, []string{unknownStatement.Message}, old.agent.problems())
		<-old.lost
		require.NoError(t, old.lock.Unlock(t.Context()))
		<-next.active

		// Any other server goes first, even one that asks later.
		again := campaign(old.agent, old.Host)
		sleep(t.Context(), hostTTL)
		last := startStandby(t, ring, product)
		require.NoError(t, next.lock.Unlock(t.Context()))
		<-last.active

		began := time.Now()
		require.NoError(t, last.lock.Unlock(t.Context()))
		<-again.active
		require.GreaterOrEqual(t, time.Since(began), standBackPause)
		require.LessOrEqual(t, time.Since(began), 2*standBackPause+pollInterval)
	})
}

// A host's next release may ask something new after each write.
func TestUnknownQueryEndsNoTerm(t *testing.T) {
	for sql, onlyReads := range map[string]bool{
		"SELECT pg_last_xact_replay_timestamp();":                true,
		"\n\twith t as (select 1) select * from t":               true,
		"SHOW server_version":                                    true,
		"SELECT updated_at FROM openbao_kv_store":                true,
		"SELECT value FROM openbao_kv_store FOR UPDATE":          false,
		"WITH t AS (DELETE FROM openbao_kv_store) SELECT 1":      false,
		"SELECT 1; TRUNCATE openbao_kv_store":                    false,
		"ALTER TABLE openbao_kv_store ADD COLUMN version BIGINT": false,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := startActive(t, newRing(t), hostsql.OpenBao)
			_, err := s.DB.ExecContext(t.Context(), sql)
			require.ErrorContains(t, err, "does not know this statement")
			sleep(t.Context(), hostTTL)
			_, found := s.agent.Status()
			if onlyReads {
				require.Equal(t, []problem.Problem{unknownQuery}, found, sql)
				require.NoError(t, s.Put(t.Context(), "key", nil), sql)
			} else {
				require.Equal(t, []problem.Problem{unknownStatement}, found, sql)
			}
			require.Equal(t, onlyReads, s.agent.state() == ringadmin.HostActive, sql)
		})
	}
}

// A snapshot does not outlast the term in which it began.
func TestConflictingReadOfAStandbyIsForwarded(t *testing.T) {
	for name, read := range map[string]func(context.Context, *pghost.Tx) error{
		"get":  func(ctx context.Context, tx *pghost.Tx) error { _, _, err := tx.Get(ctx, "b"); return err },
		"list": func(ctx context.Context, tx *pghost.Tx) error { _, err := tx.List(ctx, "folder/"); return err },
	} {
		synctest.Test(t, func(t *testing.T) {
			ring := newRing(t)
			active, standby := startActive(t, ring, hostsql.OpenBao), startStandby(t, ring, hostsql.OpenBao)
			tx, err := standby.Begin(t.Context(), true)
			require.NoError(t, err)
			_, _, err = tx.Get(t.Context(), "a")
			require.NoError(t, err)
			require.NoError(t, active.Put(t.Context(), "a", nil))
			evict(t, ring)
			require.ErrorContains(t, read(t.Context(), tx), "please forward to the active node", name)
		})
	}
}

// OpenBao exits if it cannot create its tables, and the operator then looks at status.
func TestProblemOutlivesTheHostUntilItsRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAgent(t, newRing(t))
		_, err := a.startHost(hostsql.OpenBao).DB.ExecContext(t.Context(), `CREATE TABLE IF NOT EXISTS "custom" ()`)
		require.ErrorContains(t, err, "remove table and ha_table")
		a.hangUp()
		require.Equal(t, ringadmin.HostAbsent, a.state())
		require.Len(t, a.problems(), 1)
		a.startHost(hostsql.OpenBao)
		require.Empty(t, a.problems())
	})
}

func TestRefusedMigrationEndsWithItsCause(t *testing.T) {
	for name, settle := range map[string]func(*testing.T, *memory.Store){
		"the keys are deleted": func(t *testing.T, ring *memory.Store) {
			for _, key := range []string{hostkeys.Keyring, hostkeys.WrappingKey} {
				require.NoError(t, ring.Delete(t.Context(), testPrefix+key, backend.DeleteOptions{}))
			}
		},
		"a server of another agent uses them": func(t *testing.T, ring *memory.Store) { startActive(t, ring, hostsql.Vault) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ring := newRing(t)
				initialize(t, ring)
				a := startAgent(t, ring)
				require.ErrorContains(t, a.startHost(hostsql.Vault).Put(t.Context(), "auth/key", nil), "migrate was refused")
				a.hangUp()
				sleep(t.Context(), time.Minute)
				require.Equal(t, []string{usedDestination.Message}, a.problems())
				settle(t, ring)
				sleep(t.Context(), 2*destinationPoll)
				require.Empty(t, a.problems())
			})
		})
	}
}

// The test's connections have no process ID, like those from another container.
func TestOthersDoNotDisturbTheHost(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		s := startActive(t, newRing(t), product)
		_, err := s.agent.tryHost(product, 0)
		require.ErrorContains(t, err, strings.Replace(product, cockroach, hostsql.Vault, 1)+" is using this socket")

		psql := connect(t, s.agent)
		require.Contains(t, psql.request(&pgproto3.Query{String: "select 1;"}).Message, "not a database")
		roles := &pgproto3.Parse{Query: "SELECT rolname FROM pg_roles WHERE rolname = $1"}
		require.Contains(t, psql.request(roles, &pgproto3.Sync{}).Message, "not a database")
		require.NoError(t, psql.Close())

		sleep(t.Context(), hostTTL)
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		require.Empty(t, s.agent.problems())
	})
}

// The statements are spelled out, so that a mistake in package hostsql cannot hide here.
func TestLogPositionOfEachOpenBao(t *testing.T) {
	const statement = `SELECT value.index::varchar FROM ( SELECT CASE pg_is_in_recovery() WHEN true THEN %s()
		ELSE pg_current_wal_lsn() END AS index ) AS value;`
	synctest.Test(t, func(t *testing.T) {
		active := startActive(t, newRing(t), hostsql.OpenBao)
		for version, function := range map[string]string{"2.7.0": "pg_last_wal_receive_lsn", "2.7.1": "pg_last_wal_replay_lsn"} {
			var position string
			err := active.DB.QueryRowContext(t.Context(), fmt.Sprintf(statement, function)).Scan(&position)
			require.NoError(t, err, version)
			require.Regexp(t, `^[0-9A-F]{1,8}/[0-9A-F]{1,8}$`, position, version)
		}
		require.Empty(t, active.agent.problems())
	})
}

func TestOtherModesOfTheDriverAreRefusedAtStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAgent(t, newRing(t))
		for _, mode := range []string{"simple_protocol", "exec"} {
			cfg := pghost.Config{Product: hostsql.Vault, URL: "host=/none default_query_exec_mode=" + mode, Dial: a.dial}
			_, err := pghost.Open(t.Context(), cfg)
			require.ErrorContains(t, err, "remove default_query_exec_mode", mode)
			synctest.Wait()
		}
	})
}
