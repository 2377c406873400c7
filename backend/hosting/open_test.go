package hosting

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// A killed plugin is restarted. Its locks are lost immediately, and operations wait for the new plugin.
func TestPluginDies(t *testing.T) {
	s, err := Open(map[string]string{"plugin_path": memoryPlugin, "memory": "true"}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, s.Put(ctx, "k", []byte("v"), false))
	lock := s.NewLock("lock", "me")
	lost, err := lock.Lock(nil)
	require.NoError(t, err)
	tx, small, blind := s.Begin(false), s.Begin(false), s.Begin(false)
	_, err = tx.List(ctx, backend.ListQuery{Prefix: "k"}) // A listing begins a transaction in the plugin.
	require.NoError(t, err)
	_, err = small.Get(ctx, "k")
	require.NoError(t, err)
	require.NoError(t, small.Put("small", nil, false))
	require.NoError(t, blind.Put("blind", nil, true)) // The fence of the old lock would refuse it.

	old := clientOf(t, s)
	require.NoError(t, syscall.Kill(old.PID(), syscall.SIGKILL))
	<-lost
	require.NoError(t, lock.Unlock(), "it is not held any more")
	<-old.Done()
	_, err = tx.List(ctx, backend.ListQuery{Prefix: "k"})
	require.ErrorIs(t, err, backend.ErrTxnConflict)
	require.ErrorContains(t, err, "begin a new one")
	require.NoError(t, tx.Rollback(ctx))
	e, err := s.Get(ctx, "k")
	require.NoError(t, err)
	require.Nil(t, e, "another process")
	require.NotEqual(t, old.PID(), clientOf(t, s).PID())
	var refusal *backend.Error
	require.ErrorAs(t, small.Commit(ctx), &refusal)
	require.Len(t, refusal.Ops, 2)
	require.ElementsMatch(t, []backend.Code{backend.Conflict, backend.Fenced}, []backend.Code{refusal.Ops[0].Code, refusal.Ops[1].Code},
		"the new plugin checks what it read, and has never heard of the lock")
	_, err = lock.Lock(nil)
	require.NoError(t, err)
	require.NoError(t, s.Put(ctx, "k", nil, false))
	require.NoError(t, blind.Commit(ctx), "it had no state in the plugin that died")
	require.NoError(t, lock.Unlock())
}

// A plugin that restarts into a different ring has none of the host's data. The store refuses to use it,
// and every call says so.
func TestPluginIsInAnotherRing(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, map[string]string){
		"memory": func(_ *testing.T, stanza map[string]string) { stanza["memory"] = "true" },
		"disk":   func(t *testing.T, stanza map[string]string) { stanza["data_dir"] = t.TempDir() + "/data" },
	} {
		t.Run(name, func(t *testing.T) {
			stanza := map[string]string{"plugin_path": ringPlugin}
			lose(t, stanza)
			s, err := Open(stanza, nil)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, s.Close()) })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.NoError(t, s.Put(ctx, "k", []byte("v"), false))
			if dir := stanza["data_dir"]; dir != "" { // With its data directory, the ring survives a restart.
				require.NoError(t, syscall.Kill(clientOf(t, s).PID(), syscall.SIGKILL))
				e, err := s.Get(ctx, "k")
				require.NoError(t, err)
				require.Equal(t, "v", string(e.Value))
				require.NoError(t, os.RemoveAll(dir)) // Simulate a disk that is no longer mounted.
			}
			old := clientOf(t, s)
			require.NoError(t, syscall.Kill(old.PID(), syscall.SIGKILL))
			<-old.Done()
			e, err := s.Get(ctx, "k")
			require.ErrorIs(t, err, backend.ErrClosed, "%v", e)
			require.ErrorContains(t, err, "restart the host")
			require.ErrorIs(t, s.Put(ctx, "k", nil, false), backend.ErrClosed)
			_, err = s.NewLock("lock", "me").Lock(nil)
			require.ErrorContains(t, err, "restart the host")
		})
	}
}

// slowStatus is a backend that counts Status calls and blocks them until let is closed.
type slowStatus struct {
	*memory.Store
	mortal
	asked atomic.Int64
	let   chan struct{}
}

// Close leaves the store open, as the ring of a plugin that dies stays available.
func (s *slowStatus) Close() error { return nil }

func (s *slowStatus) Status(ctx context.Context) (*ringadmin.Status, error) {
	s.asked.Add(1)
	select {
	case <-s.let:
		return &ringadmin.Status{RingID: "r"}, nil
	case <-ctx.Done():
		return nil, backend.Errorf(backend.NoQuorum, "", "%w", ctx.Err())
	}
}

// The first operations return only once their ring is identified, and only one of them makes the query.
func TestRingIsQueriedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slowStatus{Store: newMemory(), mortal: newMortal(), let: make(chan struct{})}
		s := supervisedStore(t, b, supervisor.Config{HasRing: true})
		put := func(timeout time.Duration) <-chan error {
			ended := make(chan error, 1)
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				ended <- s.Put(ctx, "k", nil, false)
			}()
			synctest.Wait()
			return ended
		}
		late := []<-chan error{put(time.Second), put(time.Second)}
		for _, ended := range late {
			require.ErrorIs(t, <-ended, backend.ErrUnknownOutcome)
		}
		asked := b.asked.Load()
		first, second := put(time.Minute), put(time.Minute)
		require.Empty(t, first)
		require.Empty(t, second)
		close(b.let)
		require.NoError(t, <-first)
		require.NoError(t, <-second)
		require.Equal(t, asked+1, b.asked.Load())
		require.NoError(t, <-put(time.Minute))
		require.Equal(t, asked+1, b.asked.Load(), "the ring is known")
	})
}

// clientOf returns the plugin that a store uses.
func clientOf(t *testing.T, s *Store) *plugin.Client {
	t.Helper()
	b, err := s.supervisor.Await(t.Context(), "", nil)
	require.NoError(t, err)
	return b.(*plugin.Client)
}

// While no plugin can start, a call waits until its own deadline.
func TestPluginDoesNotStartAgain(t *testing.T) {
	link, path := t.TempDir()+"/plugin", t.TempDir()+"/script"
	require.NoError(t, os.Link(memoryPlugin, link))
	require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\nexec "+link+"\n"), 0o700))
	s, err := Open(map[string]string{"plugin_path": path, "memory": "true"}, nil)
	require.NoError(t, err)
	require.NoError(t, os.Remove(link))
	client := clientOf(t, s)
	require.NoError(t, syscall.Kill(client.PID(), syscall.SIGKILL))
	<-client.Done()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	err = s.Put(ctx, "k", nil, false)
	require.ErrorIs(t, err, backend.ErrNotReady, "nothing happened")
	require.ErrorContains(t, err, "the storage plugin has died")
	require.NoError(t, s.Close())
	require.NoError(t, s.Close(), "again")
	require.ErrorIs(t, s.Put(t.Context(), "k", nil, false), backend.ErrClosed)
	require.ErrorIs(t, s.Delete(t.Context(), "k", false), backend.ErrClosed)
	_, err = s.List(t.Context(), "", "", 0)
	require.ErrorIs(t, err, backend.ErrClosed)
}

func TestPluginRestartsAlthoughItsFileWasUpgraded(t *testing.T) {
	path := t.TempDir() + "/plugin"
	require.NoError(t, os.Link(memoryPlugin, path))
	s, err := Open(map[string]string{"plugin_path": path, "memory": "true"}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	require.NoError(t, os.Remove(path))
	require.NoError(t, os.WriteFile(path, []byte("the next release"), 0o700))
	client := clientOf(t, s)
	require.NoError(t, syscall.Kill(client.PID(), syscall.SIGKILL))
	<-client.Done()
	require.NoError(t, s.Put(t.Context(), "k", nil, false))
}

// A plugin that keeps dying is restarted with backoff.
func TestPluginKeepsDying(t *testing.T) {
	s, err := Open(map[string]string{"plugin_path": memoryPlugin, "memory": "true"}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	var took []time.Duration
	var dead backend.Backend
	for range 3 {
		begun := time.Now()
		b, err := s.supervisor.Await(t.Context(), "", dead)
		require.NoError(t, err)
		took = append(took, time.Since(begun))
		require.NoError(t, syscall.Kill(b.(*plugin.Client).PID(), syscall.SIGKILL))
		dead = b
	}
	require.GreaterOrEqual(t, took[2], time.Second)
}

// If a plugin cannot be opened, the error says what to do.
func TestOpenErrorsSayWhatToDo(t *testing.T) {
	script := func(mode os.FileMode, line string) string {
		path := t.TempDir() + "/plugin"
		require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\n"+line+"\n"), mode))
		return path
	}
	for _, test := range []struct{ path, sum, want string }{
		{"/does/not/exist", "", "give the path of the binary"},
		{t.TempDir(), "", "give the path of the binary in it"},
		{script(0o600, "exit 0"), "", "use chmod +x"},
		{memoryPlugin, strings.Repeat("0f", 32), "install the right binary, or configure the checksum of this one"},
		{script(0o700, "echo '1|2|unix|/nowhere|grpc'; exec cat"), "", "upgrade the host, or use an older plugin"},
		{script(0o700, "echo no such library >&2; exit 1"), "", "it says: no such library"},
	} {
		stanza := map[string]string{"plugin_path": test.path, "memory": "true"}
		if test.sum != "" {
			stanza["plugin_sha256"] = test.sum
		}
		_, err := Open(stanza, nil)
		require.ErrorIs(t, err, backend.ErrInvalid)
		require.ErrorContains(t, err, test.want)
		require.ErrorContains(t, err, test.path)
	}
}

// slow is a backend that never answers a read.
type slow struct{ *memory.Store }

func (slow) Get(ctx context.Context, key string, _ backend.GetOptions) (*backend.Entry, error) {
	<-ctx.Done()
	return nil, backend.Errorf(backend.NoQuorum, key, "too slow: %w", ctx.Err())
}

func TestEveryOperationEnds(t *testing.T) {
	s, err := New(slow{newMemory()}, map[string]string{"timeout": "1s"}, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	_, err = s.Get(context.Background(), "k")
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

// addressed is a backend that reports its own addresses and those of its ring's members.
type addressed struct {
	*memory.Store
	ringadmin.Admin
	mesh, gossip string
	members      []string
}

func (a addressed) Status(context.Context) (*ringadmin.Status, error) {
	return &ringadmin.Status{MeshAddr: a.mesh, GossipAddr: a.gossip}, nil
}

func (a addressed) Ring(ctx context.Context) (*ringadmin.Ring, error) {
	if a.members == nil {
		<-ctx.Done()
		return nil, backend.Errorf(backend.NotReady, "", "this node does not serve yet: %w", ctx.Err())
	}
	r := &ringadmin.Ring{}
	for i, addr := range a.members {
		r.Members = append(r.Members, ringadmin.RingMember{Name: fmt.Sprint("m", i), Addr: addr})
	}
	return r, nil
}

func TestHostAddr(t *testing.T) {
	for _, test := range []struct {
		mesh, gossip string
		members      []string
		want, err    string
	}{
		{mesh: "10.0.0.1:7947", gossip: "10.0.0.2:7946", want: "10.0.0.1"},
		{mesh: "", gossip: "[fd00::1]:7946", want: "fd00::1"},
		{mesh: "0.0.0.0:7947", gossip: "a.example:7946", want: "a.example"},
		{mesh: "127.0.0.1:7947", gossip: "10.0.0.2:7946", want: "10.0.0.2"},
		{mesh: "0.0.0.0:7947", gossip: "[::]:7946", err: "listens on all addresses"},
		{mesh: "127.0.0.1:7947", gossip: "127.0.0.1:7946", members: []string{"127.0.0.1:7947", "127.0.0.2:7947", "[::1]:1", "localhost:2"}, want: "127.0.0.1"},
		{mesh: "localhost:7947", gossip: "127.0.0.1:7946", members: []string{"127.0.0.2:7947"}, want: "localhost"},
		{mesh: "", gossip: "[::1]:7946", members: []string{"127.0.0.1:7947"}, want: "::1"},
		{mesh: "127.0.0.1:7947", gossip: "127.0.0.1:7946", members: []string{"127.0.0.1:1", "10.0.0.3:7947"}, err: `member "m1" of the ring is at 10.0.0.3:7947; set the host's own address (api_addr)`},
		{mesh: "[::1]:7947", gossip: "127.0.0.1:7946", members: []string{"a.example:7947"}, err: "api_addr"},
		{mesh: "127.0.0.1:7947", gossip: "127.0.0.1:7946", err: "are unknown; set the host's own address (api_addr)"},
	} {
		s, err := New(addressed{Store: newMemory(), mesh: test.mesh, gossip: test.gossip, members: test.members}, map[string]string{"timeout": "1s"}, nil)
		require.NoError(t, err)
		addr, err := s.HostAddr()
		require.Equal(t, test.want, addr, "%+v", test)
		if test.err == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, test.err)
		}
		require.NoError(t, s.Close())
	}
	_, err := storeOver(t, newMemory()).HostAddr()
	require.ErrorContains(t, err, "set the host's own address")
}
