package vault

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/physical"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/hostring"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// counted is a storage that calls count before each operation.
type counted struct {
	physical.Backend
	count func()
}

func (c counted) Put(ctx context.Context, e *physical.Entry) error {
	c.count()
	return c.Backend.Put(ctx, e)
}

func (c counted) Get(ctx context.Context, key string) (*physical.Entry, error) {
	c.count()
	return c.Backend.Get(ctx, key)
}

func (c counted) Delete(ctx context.Context, key string) error {
	c.count()
	return c.Backend.Delete(ctx, key)
}

func (c counted) List(ctx context.Context, prefix string) ([]string, error) {
	c.count()
	return c.Backend.List(ctx, prefix)
}

func (c counted) Transaction(ctx context.Context, entries []*physical.TxnEntry) error {
	c.count()
	return c.Backend.(physical.Transactional).Transaction(ctx, entries)
}

func (c counted) HAEnabled() bool { return c.Backend.(physical.HABackend).HAEnabled() }

func (c counted) LockWith(key, value string) (physical.Lock, error) {
	c.count()
	return c.Backend.(physical.HABackend).LockWith(key, value)
}

func (c counted) RegisterActiveNodeLock(l physical.Lock) error {
	return c.Backend.(interface{ RegisterActiveNodeLock(physical.Lock) error }).RegisterActiveNodeLock(l)
}

// onRing runs a suite in a ring of five processes, and again with a member killed
// before the n-th operation.
func onRing(t *testing.T, hosts int, n int64, run func(t *testing.T, hosts []counted)) {
	t.Helper()
	hostring.Suite(t, ringPlugin, hosts, Factory, n, func(t *testing.T, hosts []physical.Backend, count func()) {
		var all []counted
		for _, b := range hosts {
			all = append(all, counted{b, count})
		}
		run(t, all)
	})
}

// The following tests run the SDK's suites with hosts whose plugins are members of a ring of five
// processes.

func TestRingBackend(t *testing.T) {
	onRing(t, 1, 30, func(t *testing.T, hosts []counted) { physical.ExerciseBackend(t, hosts[0]) })
}

func TestRingListPrefix(t *testing.T) {
	onRing(t, 1, 8, func(t *testing.T, hosts []counted) { physical.ExerciseBackend_ListPrefix(t, hosts[0]) })
}

func TestRingTransactionalBackend(t *testing.T) {
	onRing(t, 1, 5, func(t *testing.T, hosts []counted) { physical.ExerciseTransactionalBackend(t, hosts[0]) })
}

func TestRingHABackend(t *testing.T) {
	onRing(t, 2, 2, func(t *testing.T, hosts []counted) { physical.ExerciseHABackend(t, hosts[0], hosts[1]) })
}

// Once another server is active, the former one's writes fail with the text that Vault matches on. It can
// see who holds the lock, and stops waiting for the lock on request.
func TestRingFormerActiveIsFencedOff(t *testing.T) {
	r, hosts := hostring.Start(t, ringPlugin, 2, Factory)
	old, next := hosts[0], hosts[1]
	lost := takeLock(t, old, "old", true)
	require.NoError(t, old.Put(t.Context(), &physical.Entry{Key: "k", Value: []byte("old")}))
	require.Equal(t, 1, r.EndSessions())
	await(t, lost)
	takeLock(t, next, "next", true)
	requireFencedOff(t, old)
	require.Equal(t, "old", read(t, next, "k"))

	for _, b := range hosts {
		lock, err := b.(physical.HABackend).LockWith("core/lock", "another")
		require.NoError(t, err)
		held, value, err := lock.Value()
		require.NoError(t, err)
		require.True(t, held)
		require.Equal(t, "next", value)
		stop := make(chan struct{})
		close(stop)
		got, err := lock.Lock(stop)
		require.NoError(t, err)
		require.Nil(t, got)
	}
}

// requireFencedOff requires that every kind of write through b is rejected.
func requireFencedOff(t *testing.T, b physical.Backend) {
	t.Helper()
	remove := &physical.TxnEntry{Operation: physical.DeleteOperation, Entry: &physical.Entry{Key: "k"}}
	for name, err := range map[string]error{
		"put":         b.Put(t.Context(), &physical.Entry{Key: "k"}),
		"delete":      b.Delete(t.Context(), "k"),
		"transaction": b.(physical.Transactional).Transaction(t.Context(), []*physical.TxnEntry{remove}),
	} {
		require.ErrorIs(t, err, backend.ErrFenced, name)
		require.ErrorContains(t, err, "lock has changed ownership before attempting write", name)
	}
}

// readAfterOutage returns the first value that b reads. A server that has lost its lock does not wait for its plugin to
// recover, so that it can step down.
func readAfterOutage(t *testing.T, b physical.Backend, key string) string {
	t.Helper()
	var entry *physical.Entry
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		var err error
		entry, err = b.Get(context.Background(), key)
		require.NoError(t, err)
	}, time.Minute, 10*time.Millisecond)
	require.NotNil(t, entry, key)
	return string(entry.Value)
}

// await waits until a lock is lost.
func await(t *testing.T, lost <-chan struct{}) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	select {
	case <-lost:
	case <-ctx.Done():
		t.Fatal("the lock is not lost")
	}
}

// The active server's plugin is frozen with a write in flight, and resumes after another server has become
// active. The write has no effect. The second server's plugin is then killed: that server loses the lock
// immediately, the first acquires it again, and the restarted plugin cannot write with the old fence.
func TestLongRingFrozenAndKilledPlugins(t *testing.T) {
	r, hosts := hostring.Start(t, ringPlugin, 2, Factory)
	old, next := hosts[0], hosts[1]
	ctx := t.Context()
	lost := takeLock(t, old, "old", true)
	require.NoError(t, old.Put(ctx, &physical.Entry{Key: "k", Value: []byte("old")}))
	plugins := r.Plugins()
	require.Len(t, plugins, 2)

	require.NoError(t, process.Freeze(plugins[0]))
	late := make(chan error, 1)
	go func() { late <- old.Put(ctx, &physical.Entry{Key: "k", Value: []byte("late")}) }()
	await(t, lost)
	require.ErrorIs(t, <-late, backend.ErrUnknownOutcome, "the write must return with the term, while the plugin is still frozen")
	lost = takeLock(t, next, "next", true)
	require.NoError(t, next.Put(ctx, &physical.Entry{Key: "k", Value: []byte("next")}))
	require.NoError(t, syscall.Kill(plugins[0], syscall.SIGCONT))
	requireFencedOff(t, old)
	require.Equal(t, "next", readAfterOutage(t, old, "k"))

	require.NoError(t, syscall.Kill(plugins[1], syscall.SIGKILL))
	await(t, lost)
	takeLock(t, old, "old", true)
	require.NoError(t, old.Put(ctx, &physical.Entry{Key: "k", Value: []byte("old again")}))
	requireFencedOff(t, next)
	require.Equal(t, "old again", readAfterOutage(t, next, "k"))
	require.NotContains(t, r.Plugins(), plugins[1])
}

// A killed plugin cannot release the lock. Its host does so through the restarted plugin, so the next
// server need not wait for the session to expire.
func TestRingKilledPluginGivesTheLockBack(t *testing.T) {
	r, hosts := hostring.Start(t, ringPlugin, 2, func(stanza map[string]string, logger hclog.Logger) (physical.Backend, error) {
		stanza["session_ttl"] = "1h"
		return Factory(stanza, logger)
	})
	lost := takeLock(t, hosts[0], "old", true)
	require.NoError(t, syscall.Kill(r.Plugins()[0], syscall.SIGKILL))
	await(t, lost)
	takeLock(t, hosts[1], "next", true)
}

// 200 concurrent transactions write shared keys and one key of their own. Each commits atomically.
func TestRing200Transactions(t *testing.T) {
	_, hosts := hostring.Start(t, ringPlugin, 1, Factory)
	b := hosts[0]
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const transactions, shared = 200, 10
	var all sync.WaitGroup
	start := make(chan struct{})
	for i := range transactions {
		all.Go(func() {
			<-start
			value := []byte(fmt.Sprint(i))
			pair := fmt.Sprint("shared/", i%shared)
			assert.NoError(t, b.(physical.Transactional).Transaction(ctx, []*physical.TxnEntry{
				{Operation: physical.PutOperation, Entry: &physical.Entry{Key: pair + "/a", Value: value}},
				{Operation: physical.PutOperation, Entry: &physical.Entry{Key: pair + "/b", Value: value}},
				{Operation: physical.PutOperation, Entry: &physical.Entry{Key: "own/" + string(value)}},
			}))
		})
	}
	close(start)
	all.Wait()
	for i := range shared {
		pair := fmt.Sprint("shared/", i)
		require.Equal(t, read(t, b, pair+"/a"), read(t, b, pair+"/b"))
	}
	names, err := b.List(ctx, "own/")
	require.NoError(t, err)
	require.Len(t, names, transactions)
}

// A value larger than gRPC's default message size works.
func TestRingLargeValue(t *testing.T) {
	_, hosts := hostring.Start(t, ringPlugin, 1, Factory)
	large := strings.Repeat("0123456", 1<<20)
	require.NoError(t, hosts[0].Put(t.Context(), &physical.Entry{Key: "k", Value: []byte(large)}))
	require.True(t, large == read(t, hosts[0], "k"))
}
