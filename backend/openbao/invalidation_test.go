package openbao

import (
	"context"
	"net/http"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/openbao/openbao/sdk/v2/logical"
	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// elapse advances synctest's fake clock by d.
func elapse(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// A token that is created, used at a standby and revoked within a second leaves the cache that
// OpenBao keeps in front of the storage.
func TestRevokedTokenLeavesTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const token = "sys/token/id/h1"
		ctx, shared := t.Context(), newMemory()
		active, standby := storageOver(t, shared, nil), storageOver(t, shared, nil)
		cache := physical.NewCache(standby, 0, hclog.NewNullLogger(), &metrics.BlackholeSink{})
		cache.SetEnabled(true)
		hookInvalidate(standby, func(keys ...string) {
			for _, key := range keys {
				cache.Invalidate(ctx, key)
			}
		})
		require.NoError(t, active.Put(ctx, &physical.Entry{Key: "other"}))
		elapse(100 * time.Millisecond)

		require.NoError(t, active.Put(ctx, &physical.Entry{Key: token, Value: []byte("root")}))
		elapse(100 * time.Millisecond)
		e, err := cache.Get(ctx, token)
		require.NoError(t, err)
		require.NotNil(t, e)
		require.NoError(t, active.Delete(ctx, token))
		elapse(2 * time.Second)
		e, err = cache.Get(ctx, token)
		require.NoError(t, err)
		require.Nil(t, e)
	})
}

// hooked returns a function that reports which keys b has invalidated since its last call.
func hooked(b physical.Backend) (invalidated func() []string) {
	var mu sync.Mutex
	var named []string
	hookInvalidate(b, func(keys ...string) {
		mu.Lock()
		defer mu.Unlock()
		named = append(named, keys...)
	})
	return func() (keys []string) {
		elapse(10 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		keys, named = named, nil
		return keys
	}
}

// A read-only transaction still returns a deleted key, which is then invalidated again.
func TestOldSnapshotIsInvalidated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, shared := t.Context(), newMemory()
		active, standby := storageOver(t, shared, nil), storageOver(t, shared, nil)
		require.NoError(t, active.Put(ctx, &physical.Entry{Key: "a/k"}))
		invalidated := hooked(standby)
		tx, err := standby.(physical.TransactionalBackend).BeginReadOnlyTx(ctx)
		require.NoError(t, err)
		_, err = tx.List(ctx, "a/")
		require.NoError(t, err)
		require.Empty(t, invalidated())
		require.NoError(t, active.Delete(ctx, "a/k"))
		require.Equal(t, []string{"a/k"}, invalidated())

		_, err = tx.Get(ctx, "a/k")
		require.NoError(t, err)
		require.Equal(t, []string{"a/k"}, invalidated())
		_, err = tx.List(ctx, "a/")
		require.NoError(t, err)
		require.Equal(t, []string{"a/k"}, invalidated())
	})
}

// partitioned is a backend whose change feed and reads can be made to fail.
type partitioned struct {
	*memory.Store
	feedFails, readsFail atomic.Bool
}

func (p *partitioned) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if p.feedFails.Load() {
		return nil, backend.Errorf(backend.NoQuorum, q.Prefix, "too few members")
	}
	return p.Store.Changes(ctx, q)
}

func (p *partitioned) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if p.readsFail.Load() {
		return nil, backend.Errorf(backend.NoQuorum, key, "too few members")
	}
	return p.Store.Get(ctx, key, opts)
}

// Without a quorum a standby drops the keys that authorize requests, and drops them first. It drops none that
// OpenBao would have to reload at once.
func TestOutageKeepsTheCoreRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dropped := []string{"namespaces/n/sys/token/id/h", "sys/policy/p", "sys/token/id/h", "auth/u/role/r", "logical/u/secret"}
		kept := []string{
			"core/audit", "core/keyring", "core/mounts/u", "core/namespaces/n", "logical/u/packer/buckets/7",
			"namespaces/n/core/auth/u", "sys/login-mfa/method/m", "sys/quotas/config",
		}
		p := &partitioned{Store: newMemory()}
		standby := storageOver(t, p, nil)
		invalidated := hooked(standby)
		for _, key := range append(kept, dropped...) {
			_, err := standby.Get(requestContext(t), key)
			require.NoError(t, err)
		}
		p.feedFails.Store(true)
		require.Equal(t, dropped, invalidated())

		_, err := standby.Get(requestContext(t), "sys/token/id/h")
		require.True(t, logical.ShouldForward(err), "%v", err)
		_, err = standby.Get(requestContext(t), "core/seal-config")
		require.NoError(t, err, "a server can be unsealed and asked for its status")
		_, err = standby.Get(t.Context(), "logical/u/packer/buckets/7")
		require.NoError(t, err, "OpenBao's own reads are not refused")

		p.readsFail.Store(true)
		elapse(time.Second)
		_, err = standby.Get(requestContext(t), "sys/token/id/h")
		require.False(t, logical.ShouldForward(err), "OpenBao could not look up the active server")
		require.Equal(t, http.StatusServiceUnavailable, statusOf(err))
	})
}

// requestContext returns a context like that of a client's request.
func requestContext(t *testing.T) context.Context {
	return context.WithValue(t.Context(), logical.CtxKeyInFlightRequestID{}, "id")
}

// hookInvalidate registers changed with b. It builds the hook by reflection, because SDK 2.7 has added a parameter.
func hookInvalidate(b physical.Backend, changed func(keys ...string)) {
	hook := reflect.MakeFunc(reflect.TypeFor[physical.InvalidateFunc](), func(args []reflect.Value) []reflect.Value {
		changed(args[len(args)-1].Interface().([]string)...)
		return nil
	})
	b.(physical.CacheInvalidationBackend).HookInvalidate(hook.Interface().(physical.InvalidateFunc))
}
