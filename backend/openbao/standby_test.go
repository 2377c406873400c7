package openbao

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/openbao/openbao/sdk/v2/logical"
	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

var errOldServer = errors.New("this server is old; upgrade it")

func storeOver(t *testing.T, b backend.Backend, stanza map[string]string, logger hclog.Logger) *hosting.Store {
	t.Helper()
	s, err := hosting.New(b, stanza, logger)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// serverOver is storageOver for OpenBao 2.7, whatever the SDK.
func serverOver(t *testing.T, b backend.Backend, stanza map[string]string, logger hclog.Logger) physical.Backend {
	t.Helper()
	return newBackend(storeOver(t, b, stanza, logger), nil)
}

// startPair returns an active server, and a standby with a loaded mirror. Only the standby uses ring.
func startPair(t *testing.T) (active, standby physical.Backend, ring *acrossRegions) {
	t.Helper()
	ring = &acrossRegions{Store: newMemory()}
	active, standby = serverOver(t, ring.Store, nil, nil), serverOver(t, ring, nil, nil)
	takeLock(t, active)
	put(t, active, "core/seal-config", "shamir")
	put(t, active, "core/mounts/m", "old")
	put(t, active, "logical/m/k", "old")
	warmUp(t, standby)
	require.True(t, seesActive(t, standby))
	return active, standby, ring
}

// seesActive makes a standby's periodic check. If that finds the lock free, OpenBao discards what it has read.
func seesActive(t *testing.T, standby physical.Backend) bool {
	t.Helper()
	lock, err := standby.(physical.HABackend).LockWith("core/lock", "read")
	require.NoError(t, err)
	held, _, err := lock.Value()
	require.NoError(t, err)
	return held
}

const identities = "logical/0cdd949e-e757-8c0f-5f0a-72e07a4a61d0/packer/"

// loadIdentities takes the last step before a standby serves reads.
func loadIdentities(t *testing.T, standby physical.Backend) {
	t.Helper()
	_, err := standby.List(t.Context(), identities+"buckets/")
	require.NoError(t, err)
}

func TestStanzaSelectsStandbyReads(t *testing.T) {
	for _, test := range []struct {
		stanza   map[string]string
		obstacle error
		can      backend.Capability
		reads    bool
		refusal  string
	}{
		{stanza: nil, reads: true},
		{stanza: map[string]string{"standby_reads": "true"}, reads: true},
		{stanza: map[string]string{"standby_reads": "false"}},
		{stanza: map[string]string{"standby_reads": "auto"}, obstacle: errOldServer},
		{stanza: map[string]string{"ha_enabled": "false"}},
		{stanza: map[string]string{"standby_reads": "true"}, obstacle: errOldServer, refusal: errOldServer.Error()},
		{stanza: map[string]string{"standby_reads": "1", "ha_enabled": "false"}, refusal: "ha_enabled is false"},
		{stanza: map[string]string{"standby_reads": "true"}, can: backend.CanLock | backend.CanTransact, refusal: "the storage lacks"},
	} {
		var b backend.Backend = newMemory()
		if test.can != 0 {
			b = limited{newMemory(), test.can}
		}
		s := storeOver(t, b, test.stanza, nil)
		_, reads := newBackend(s, test.obstacle).(indexed)
		require.Equal(t, test.reads, reads, test)
		if test.refusal == "" {
			require.NoError(t, s.CheckStandbyReads(), test)
			continue
		}
		require.ErrorIs(t, s.CheckStandbyReads(), backend.ErrInvalid)
		require.ErrorContains(t, s.CheckStandbyReads(), test.refusal)
	}
}

// slowFeed is a ring whose change feed takes a minute for each answer.
type slowFeed struct{ *acrossRegions }

func (b slowFeed) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if b.feedFails.Load() {
		select {
		case <-time.After(time.Minute):
		case <-ctx.Done():
		}
	}
	return b.Store.Changes(ctx, q)
}

func TestStandbyReadsNoLaggingMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		active, _, ring := startPair(t)
		standby := serverOver(t, slowFeed{ring}, nil, nil)
		warmUp(t, standby)
		require.True(t, seesActive(t, standby))
		ring.feedFails.Store(true)
		elapse(10 * time.Second)
		for _, folder := range []string{"logical/m/", "core/mounts/"} {
			put(t, active, folder+"new", "new")
			for _, reader := range []physical.Backend{standby, beginReadOnly(t, standby)} {
				require.Equal(t, "new", get(t, reader, folder+"new"))
				names, err := reader.List(t.Context(), folder)
				require.NoError(t, err)
				require.Contains(t, names, "new")
			}
		}
	})
}

func TestStandbyWithoutAQuorum(t *testing.T) {
	for _, key := range []string{"core/mounts/m", "logical/m/k"} {
		synctest.Test(t, func(t *testing.T) {
			active, standby, ring := startPair(t)
			loadIdentities(t, standby)
			ring.noQuorum.Store(true)
			ring.feedFails.Store(true)
			elapse(time.Minute)
			put(t, active, key, "new")

			began := time.Now()
			require.Equal(t, "shamir", get(t, standby, "core/seal-config"))
			require.Less(t, time.Since(began), time.Second, "the server cannot report its status")
			for _, reader := range []physical.Backend{standby, beginReadOnly(t, standby)} {
				began = time.Now()
				_, err := reader.Get(t.Context(), key)
				require.ErrorIs(t, err, backend.ErrNoQuorum)
				require.LessOrEqual(t, time.Since(began), 10*time.Second)
			}
			require.False(t, seesActive(t, standby), "the standby keeps what it could not reload")
			ring.noQuorum.Store(false)
			require.True(t, seesActive(t, standby))
		})
	}
}

// OpenBao keeps honoring the old entities of a bucket if it cannot reload them with a context that lasts two seconds.
func TestStandbyOutlastsTheDeadlineOfAnInvalidation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, standby, ring := startPair(t)
		ring.noQuorum.Store(true)
		time.AfterFunc(5*time.Second, func() { ring.noQuorum.Store(false) })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		for range 2 {
			e, err := standby.Get(ctx, "logical/m/k")
			require.NoError(t, err)
			require.NotNil(t, e)
			require.NoError(t, loadEntities(ctx, standby, 3))
		}
		require.True(t, seesActive(t, standby))
	})
}

func TestClientsCannotMakeAStandbyReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, standby, _ := startPair(t)
		request, hangUp := context.WithCancel(requestContext(t))
		time.AfterFunc(regionTrip/2, hangUp)
		_, err := standby.Get(request, "logical/m/k")
		require.ErrorIs(t, err, context.Canceled)
		for _, key := range []string{"", "\xff", strings.Repeat("k", 5000)} {
			for _, reader := range []physical.Backend{standby, beginReadOnly(t, standby)} {
				_, _ = reader.Get(t.Context(), key)
				_, _ = reader.List(t.Context(), key)
			}
		}
		require.True(t, seesActive(t, standby))
	})
}

// kv version 2 reads a secret's metadata and then the version that it names.
func TestStandbyForwardsAConflict(t *testing.T) {
	for name, next := range map[string]func(context.Context, physical.Transaction) error{
		"get": func(ctx context.Context, tx physical.Transaction) error {
			_, err := tx.Get(ctx, "logical/m/version")
			return err
		},
		"list": func(ctx context.Context, tx physical.Transaction) error {
			_, err := tx.List(ctx, "logical/m/")
			return err
		},
		"commit": func(ctx context.Context, tx physical.Transaction) error { return tx.Commit(ctx) },
	} {
		synctest.Test(t, func(t *testing.T) {
			active, standby, _ := startPair(t)
			tx := beginReadOnly(t, standby)
			require.Equal(t, "old", get(t, tx, "logical/m/k"))
			require.Equal(t, "old", get(t, tx, "core/mounts/m"))
			put(t, active, "logical/m/k", "new")
			err := next(t.Context(), tx)
			require.True(t, logical.ShouldForward(err), "%s: %v", name, err)
			require.True(t, seesActive(t, standby), name)
		})
	}
}

func TestReadingStandbyTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := &acrossRegions{Store: newMemory()}
		former, next := serverOver(t, ring.Store, nil, nil), serverOver(t, ring, nil, nil)
		_, lock := takeLock(t, former)
		require.True(t, seesActive(t, next))
		require.Nil(t, get(t, next, "k"))
		put(t, former, "k", "last")
		issued := indexOf(t, former)
		require.NoError(t, lock.Unlock())
		takeLock(t, next)

		began := time.Now()
		tx := beginReadOnly(t, next)
		require.Equal(t, "last", get(t, tx, "k"))
		require.Zero(t, time.Since(began), "the active server does not read its mirror")
		require.Equal(t, issued, indexOf(t, next))
		put(t, next, "k", "next")
		require.Nil(t, get(t, tx, "other"), "the active server's snapshot has conflicted")
		require.Equal(t, "next", get(t, beginReadOnly(t, former), "k"))
	})
}

// A read that the server began as a standby can end after it has acquired the lock.
func TestActiveServerAssumesNoAliasMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const aliases = identities + "local-aliases/buckets/7"
		s := storeOver(t, newMemory(), nil, nil)
		active := newBackend(s, nil)
		takeLock(t, active)
		s.NoteStandbyRead(t.Context(), identities+"buckets/7", time.Now(), nil)

		tx, err := active.(physical.TransactionalBackend).BeginTx(t.Context())
		require.NoError(t, err)
		require.Nil(t, get(t, tx, aliases))
		put(t, active, aliases, "first")
		put(t, tx, aliases, "second")
		require.ErrorIs(t, tx.Commit(t.Context()), physical.ErrTransactionCommitFailure)
	})
}

func TestWarnsOfNamespacesThatAFailoverSeals(t *testing.T) {
	const keyring = "namespaces/0b9f7c1e-52d4-8a36-f1c0-7d2e9a4b6c38/core/keyring"
	for _, test := range []struct {
		standbyReads string
		obstacle     error
		remedy       string
	}{
		{"auto", nil, ""},
		{"false", nil, "standby_reads is false; remove it"},
		{"auto", errOldServer, errOldServer.Error()},
	} {
		for _, isNew := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				var log bytes.Buffer
				shared := newMemory()
				s := storeOver(t, shared, map[string]string{"standby_reads": test.standbyReads}, hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn}))
				b := newBackend(s, test.obstacle)
				keys := []string{"core/keyring", "namespaces/00000000-52d4-8a36-f1c0-7d2e9a4b6c38/sys/token/salt"}
				if !isNew {
					keys = append(keys, keyring)
				}
				for _, key := range keys {
					_, err := shared.Put(t.Context(), key, []byte("k"), backend.PutOptions{})
					require.NoError(t, err)
				}
				takeLock(t, b)
				synctest.Wait()
				if isNew {
					require.Empty(t, log.String())
					put(t, b, keyring, "k")
					put(t, b, keyring, "rotated")
				}
				if test.remedy == "" {
					require.Empty(t, log.String())
					return
				}
				warning := fmt.Sprint("every failover will seal the namespaces that have their own seal: standby servers serve no reads, because ", test.remedy)
				require.Equal(t, 1, strings.Count(log.String(), warning), log.String())
			})
		}
	}
}
