package pgsocket

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
)

// A token that only reads, writes or encrypts data must not be able to end a term.

var namespaces = []string{"", "namespaces/id/"}

// abandonAfter makes a host list a folder, and then hang up while it replaces the value of a key with "new".
func abandonAfter(t *testing.T, product, folder, key string, existing ...string) fate {
	const padding = ", and longer" // A value that shrinks can look like a trim.
	ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{})}
	for _, key := range append(existing, key) {
		_, err := ring.Store.Put(t.Context(), testPrefix+key, []byte("old"+padding), backend.PutOptions{})
		require.NoError(t, err)
	}
	s := startActive(t, ring, product)
	_, err := s.List(t.Context(), folder)
	require.NoError(t, err)
	ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
	defer hangUp()
	require.Error(t, s.Put(ctx, key, []byte("new")))
	synctest.Wait()
	close(ring.proceed)
	state := s.agent.state()
	return fate{strings.TrimSuffix(stored(t, ring, key), padding), state}
}

func TestAbandonedSecretOfAnyNameIsReverted(t *testing.T) {
	names := []string{"config", "config/root", mountID + "/config", "salt", "policy/app", "static-role/app"}
	for _, namespace := range namespaces {
		kv := namespace + mount
		for _, name := range names {
			forPostgreSQL(t, func(t *testing.T, product string) {
				require.Equal(t, reverted, abandonAfter(t, product, kv, kv+name), kv+name)
			})
		}
		for name, other := range map[string]string{"config/db": "wal/1", "archive/app": "policy/app"} {
			synctest.Test(t, func(t *testing.T) {
				require.Equal(t, reverted, abandonAfter(t, hostsql.OpenBao, kv, kv+name, kv+other), kv+name)
			})
		}
	}
}

// LDAP's rotate-root has already changed the password in the directory.
func TestAbandonedRootCredentialStays(t *testing.T) {
	for _, namespace := range namespaces {
		engine := namespace + mount
		for _, name := range []string{"config", "config/root"} {
			forPostgreSQL(t, func(t *testing.T, product string) {
				want := map[string]fate{hostsql.Vault: deposed, hostsql.OpenBao: kept}[product]
				require.Equal(t, want, abandonAfter(t, product, engine+"wal/", engine+name))
			})
		}
		forPostgreSQL(t, func(t *testing.T, product string) {
			require.Equal(t, reverted, abandonAfter(t, product, "logical/other/wal/", engine+"config"))
		})
	}
}

// createKey begins a transaction as OpenBao does when it finds no key. The host caches the key unless that fails.
func createKey(ctx context.Context, h *pghost.Host, folder, value string) (*pghost.Tx, error) {
	tx, err := h.Begin(ctx, false)
	if err != nil {
		return nil, err
	}
	for _, key := range []string{folder + "policy/app", folder + "archive/app"} {
		if _, _, err := tx.Get(ctx, key); err != nil {
			return nil, err
		}
	}
	if err := tx.Put(ctx, folder+"archive/app", []byte(value)); err != nil {
		return nil, err
	}
	return tx, tx.Put(ctx, folder+"policy/app", []byte(value))
}

// slowTxns delays each transaction of a mount by two seconds.
func slowTxns(t *testing.T) txnRing {
	return txnRing{newRing(t), func() error {
		sleep(t.Context(), 2*time.Second)
		return nil
	}}
}

// The storage has a new key exactly if the host has cached it, whenever its client hangs up.
func TestAbandonedNewKeyEndsNoTerm(t *testing.T) {
	for _, folder := range []string{mount, mount + mountID + "/", "namespaces/id/" + mount} {
		for patience, want := range map[time.Duration]string{time.Second: "missing", 3 * time.Second: "new"} {
			synctest.Test(t, func(t *testing.T) {
				ring := slowTxns(t)
				s := startActive(t, ring, hostsql.OpenBao)
				ctx, hangUp := context.WithTimeout(t.Context(), patience)
				defer hangUp()
				_, err := createKey(ctx, s.Host, folder, "new")
				require.Equal(t, want == "new", err == nil, "%v", err)
				sleep(t.Context(), hostTTL)
				require.Equal(t, ringadmin.HostActive, s.agent.state())
				require.Equal(t, want, stored(t, ring, folder+"policy/app"))
				require.Equal(t, want, stored(t, ring, folder+"archive/app"))
			})
		}
	}
}

// The first write to a kv version 2 mount creates its key and its salt. The secret itself stays atomic.
func TestTransactionGoesOnAfterANewKey(t *testing.T) {
	const folder = mount + mountID + "/"
	for commits, want := range map[bool]string{true: "new", false: "missing"} {
		synctest.Test(t, func(t *testing.T) {
			ring := newRing(t)
			s := startActive(t, ring, hostsql.OpenBao)
			tx, err := createKey(t.Context(), s.Host, folder, "new")
			require.NoError(t, err)
			for _, name := range []string{"versions/a", "salt", "metadata/a"} {
				require.NoError(t, tx.Put(t.Context(), folder+name, []byte("new")))
			}
			names, err := tx.List(t.Context(), folder)
			require.NoError(t, err)
			require.Equal(t, []string{"archive/", "metadata/", "policy/", "salt", "versions/"}, names)
			if commits {
				require.NoError(t, tx.Commit(t.Context()))
			} else {
				require.NoError(t, tx.Rollback())
			}
			require.Equal(t, "new", stored(t, ring, folder+"salt"))
			require.Equal(t, "new", stored(t, ring, folder+"policy/app"))
			require.Equal(t, want, stored(t, ring, folder+"versions/a"))
			require.Equal(t, want, stored(t, ring, folder+"metadata/a"))
		})
	}
}

// A host that has no cache of keys may create one twice. The second must fail before the host encrypts with it.
func TestNewKeyReplacesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := slowTxns(t)
		s := startActive(t, ring, hostsql.OpenBao)
		first := make(chan error, 1)
		go func() {
			tx, err := createKey(t.Context(), s.Host, mount, "first")
			if err == nil {
				err = tx.Commit(t.Context())
			}
			first <- err
		}()
		sleep(t.Context(), time.Second)
		_, err := createKey(t.Context(), s.Host, mount, "second")
		require.ErrorContains(t, err, codeConflict)
		require.NoError(t, <-first)
		require.Equal(t, "first", stored(t, ring, transitKey))
		require.Equal(t, ringadmin.HostActive, s.agent.state())
	})
}

func TestRefusedNewKeyEndsNoTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, txnRing{newRing(t), func() error { return errNoRoom }}, hostsql.OpenBao)
		tx, err := createKey(t.Context(), s.Host, mount, "new")
		require.Error(t, err)
		require.NoError(t, tx.Rollback())
		require.Equal(t, ringadmin.HostActive, s.agent.state())
	})
}
