//go:build !chordpluginonly

package hosting

import (
	"context"
	"crypto/rand"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
)

// openOnDisk returns a store over an embedded ring of one, which holds the key k.
func openOnDisk(t *testing.T, dir string) (*Store, context.Context) {
	s, err := Open(map[string]string{
		"mode": "embedded", "data_dir": dir, "gossip_addr": "127.0.0.1:0", "mesh_addr": "127.0.0.1:0",
	}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	require.NoError(t, s.Put(ctx, "k", []byte("v"), false))
	return s, ctx
}

// failWrites makes the embedded node fail with a write error, and returns once it has. The limit on the size of files
// applies to the whole process, so the test must not be parallel.
func failWrites(ctx context.Context, t *testing.T, s *Store) (failed backend.Backend) {
	b, err := s.supervisor.Await(ctx, "", nil)
	require.NoError(t, err)
	var usual syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &usual))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1 << 20, Max: usual.Max}))
	defer func() { require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &usual)) }()
	value := make([]byte, 256<<10)
	for err == nil {
		rand.Read(value)
		_, err = b.Put(ctx, "large", value, backend.PutOptions{})
	}
	select {
	case <-b.(interface{ Done() <-chan struct{} }).Done():
	case <-ctx.Done():
		t.Fatalf("the node has not failed: %v", err)
	}
	return b
}

func TestEmbeddedNodeReturnsAfterWriteError(t *testing.T) {
	s, ctx := openOnDisk(t, t.TempDir()+"/data")
	for range 2 {
		lock := s.NewLock("lock", "me")
		lost, err := lock.Lock(ctx.Done())
		require.NoError(t, err)
		require.NotNil(t, lost)

		_, err = s.supervisor.Await(ctx, "", failWrites(ctx, t, s))
		require.NoError(t, err)
		<-lost
		require.NoError(t, lock.Unlock())
		e, err := s.Get(ctx, "k")
		require.NoError(t, err)
		require.Equal(t, "v", string(e.Value))
	}
}

// A node that comes back without the host's data is not used.
func TestEmbeddedNodeIsInAnotherRing(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Symlink(t.TempDir(), dir+"/mount"))
	s, ctx := openOnDisk(t, dir+"/mount/data")
	require.NoError(t, os.Remove(dir+"/mount")) // The node keeps its open files.
	require.NoError(t, os.Symlink(t.TempDir(), dir+"/mount"))

	_, err := s.supervisor.Await(ctx, "", failWrites(ctx, t, s))
	require.ErrorContains(t, err, "the embedded node has died, and its replacement is in ring")
	_, err = s.Get(ctx, "k")
	require.ErrorIs(t, err, backend.ErrClosed)
}

func TestEmbeddedNodeStaysOutAfterLeave(t *testing.T) {
	first, ctx := openOnDisk(t, t.TempDir()+"/data")
	status, err := first.supervisor.Latest().(ringadmin.Admin).Status(ctx)
	require.NoError(t, err)
	s, err := Open(map[string]string{
		"mode": "embedded", "name": "second", "data_dir": t.TempDir() + "/data", "seeds": status.GossipAddr,
		"gossip_addr": "127.0.0.1:0", "mesh_addr": "127.0.0.1:0",
	}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	node := s.supervisor.Latest()
	require.Eventually(t, func() bool {
		ring, err := node.(ringadmin.Admin).Ring(ctx)
		return err == nil && len(ring.Members) == 2 && !ring.Joint
	}, time.Minute, 20*time.Millisecond)

	require.NoError(t, node.(ringadmin.Admin).Leave(ctx))
	<-node.(supervisor.Process).Done()
	_, err = s.Get(ctx, "k")
	require.NoError(t, err)
	require.True(t, node == s.supervisor.Latest(), "the node was restarted")
}
