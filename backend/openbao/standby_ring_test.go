package openbao

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/hostring"
)

// withStandbyReads is Factory with standby_reads = true.
func withStandbyReads(stanza map[string]string, logger hclog.Logger) (physical.Backend, error) {
	stanza["standby_reads"] = "true"
	return Factory(stanza, logger)
}

// A server is a storage behind OpenBao's cache, with the hook connected as in OpenBao's core.
type server struct {
	physical.TransactionalCache
	// misses counts the reads that the cache passed on to the storage.
	misses atomic.Int64
}

func newServer(t *testing.T, storage physical.Backend) *server {
	t.Helper()
	s := &server{}
	below := counted{storage.(physical.TransactionalBackend), func() { s.misses.Add(1) }}
	s.TransactionalCache = physical.NewCache(below, 0, hclog.NewNullLogger(), &metrics.BlackholeSink{}).(physical.TransactionalCache)
	s.SetEnabled(true)
	require.Implements(t, (*physical.CacheInvalidationBackend)(nil), storage)
	hookInvalidate(storage, func(keys ...string) {
		for _, key := range keys {
			s.Invalidate(context.Background(), key)
		}
	})
	return s
}

// requireCached waits until the server answers requests for the keys from its cache alone, and with the
// values in want. The empty value stands for a missing key. Entries of the cache do not expire, so a missed
// invalidation makes it fail.
func (s *server) requireCached(t *testing.T, want map[string]string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		misses, got := s.misses.Load(), map[string]string{}
		for key := range want {
			e, err := s.Get(requestContext(t), key)
			require.NoError(c, err)
			if got[key] = ""; e != nil {
				got[key] = string(e.Value)
			}
		}
		require.Equal(c, want, got)
		require.Equal(c, misses, s.misses.Load(), "reads that missed the cache")
	}, time.Minute, 5*time.Millisecond)
}

// keepReading reads the keys in a loop until stop is called, so that reads overlap with changes.
func (s *server) keepReading(ctx context.Context, keys []string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reader sync.WaitGroup
	reader.Go(func() {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for ; ctx.Err() == nil; <-tick.C {
			for _, key := range keys {
				_, _ = s.Get(ctx, key) // Only what remains in the cache matters.
			}
		}
	})
	return func() {
		cancel()
		reader.Wait()
	}
}

// putOrDelete writes a value, or deletes the key if the value is empty.
func putOrDelete(ctx context.Context, b physical.Backend, key, value string) error {
	if value == "" {
		return b.Delete(ctx, key)
	}
	return b.Put(ctx, &physical.Entry{Key: key, Value: []byte(value)})
}

// churn creates, changes and deletes the keys at the active server, half of them in one transaction. The
// round decides which keys exist afterwards. It records the result in want.
func churn(t *testing.T, active *server, keys []string, round int, want map[string]string) {
	t.Helper()
	ctx := t.Context()
	tx, err := active.BeginTx(ctx)
	require.NoError(t, err)
	var writers sync.WaitGroup
	errs := make([]error, len(keys))
	for i, key := range keys {
		value := fmt.Sprint("round ", round)
		if (i+round)%3 == 0 {
			value = ""
		}
		want[key] = value
		if i%2 == 0 {
			require.NoError(t, putOrDelete(ctx, tx, key, value))
		} else {
			writers.Go(func() {
				errs[i] = errors.Join(putOrDelete(ctx, active, key, "transient"), putOrDelete(ctx, active, key, value))
			})
		}
	}
	err = tx.Commit(ctx)
	writers.Wait()
	require.NoError(t, errors.Join(append(errs, err)...))
}

// Two standbys keep OpenBao's cache in step with an active server whose keys come and go, in a ring of five
// processes and also after one of those has been killed.
func TestRingStandbysFollow(t *testing.T) {
	const rounds = 12
	r, hosts := hostring.Start(t, ringPlugin, 3, withStandbyReads)
	ctx := t.Context()
	active, standbys := newServer(t, hosts[0]), []*server{newServer(t, hosts[1]), newServer(t, hosts[2])}
	takeLock(t, hosts[0])
	var secrets []string
	for i := range 12 {
		secrets = append(secrets, fmt.Sprint("logical/kv/", i))
	}
	want := map[string]string{}
	for round := range rounds {
		if round == rounds/2 {
			require.NoError(t, r.Members[0].Kill())
		}
		stop := standbys[round%2].keepReading(ctx, secrets)
		churn(t, active, secrets, round, want)
		stop()

		// A token is created, used and revoked as fast as possible.
		token := fmt.Sprint("sys/token/id/", round)
		put(t, active, token, "root")
		for _, s := range standbys {
			s.requireCached(t, map[string]string{token: "root"})
		}
		require.NoError(t, active.Delete(ctx, token))
		want[token] = ""

		for _, s := range standbys {
			s.requireCached(t, want)
		}
	}
}

// A standby that has lost its quorum stops answering from its cache, and uses it again once it has caught up.
func TestRingStandbyWithoutQuorum(t *testing.T) {
	const revoked, valid = "sys/token/id/revoked", "sys/token/id/valid"
	r, hosts := hostring.Start(t, ringPlugin, 2, withStandbyReads)
	active := hosts[0]
	put(t, active, revoked, "root")
	put(t, active, valid, "root")
	standby := newServer(t, hosts[1])
	standby.requireCached(t, map[string]string{revoked: "root", valid: "root"})

	for _, m := range r.Members {
		require.NoError(t, m.Kill())
	}
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		for _, key := range []string{revoked, valid} {
			_, err := standby.Get(requestContext(t), key)
			require.Error(c, err)
			require.Equal(c, http.StatusServiceUnavailable, statusOf(err), "%v", err)
		}
	}, time.Minute, 50*time.Millisecond)

	for _, m := range r.Members {
		require.NoError(t, m.Start())
	}
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		require.NoError(c, active.Delete(t.Context(), revoked))
	}, time.Minute, 50*time.Millisecond)
	standby.requireCached(t, map[string]string{revoked: "", valid: "root"})
}
