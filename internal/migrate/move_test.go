package migrate

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
)

// stoppedServer returns the directory of one of the servers a, b and c. Its only token is named after its index.
func stoppedServer(t *testing.T, id string, index uint64) string {
	return serverAmong(t, id, index, "a", "b", "c")
}

func serverAmong(t *testing.T, id string, index uint64, peers ...string) string {
	field := func(number protowire.Number, value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
	}
	var servers []byte
	for _, peer := range peers {
		servers = append(servers, field(raftServersField, field(raftServerIDField, []byte(peer)))...)
	}
	buckets := map[string]map[string][]byte{
		raftConfigBucket: {
			raftIndexKey:   protowire.AppendVarint(protowire.AppendTag(nil, raftIndexField, protowire.VarintType), index),
			raftServersKey: servers,
		},
		raftDataBucket: {hostkeys.Keyring: []byte("keyring"), tokenAt(index): []byte("token")},
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, raftNodeIDFile), []byte(id), 0o600))
	db, err := bbolt.Open(filepath.Join(dir, raftDatabase), 0o600, &bbolt.Options{NoSync: true})
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		for name, entries := range buckets {
			bucket, err := tx.CreateBucket([]byte(name))
			require.NoError(t, err)
			for key, value := range entries {
				require.NoError(t, bucket.Put([]byte(key), value))
			}
		}
		return nil
	}))
	require.NoError(t, db.Close())
	return dir
}

func tokenAt(index uint64) string { return fmt.Sprint(hostkeys.Tokens, index) }

// A destination is the ring of a move.
type destination struct {
	*memory.Store
	t *testing.T
}

func newDestination(t *testing.T) destination {
	d := destination{memory.New(backend.DefaultLimits()), t}
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	return d
}

func (d destination) try(m Import) (*ImportReport, error) {
	m.Backend, m.Format, m.Timeout = d.Store, VaultRaft, time.Minute
	return m.Run(d.t.Context())
}

// finishes imports a directory, and reports whether that has finished the move.
func (d destination) finishes(m Import) bool {
	report, err := d.try(m)
	require.NoError(d.t, err)
	finished := report.Move != nil && report.Move.Finished
	mark, err := d.Get(d.t.Context(), hostkeys.Migration, backend.GetOptions{})
	require.NoError(d.t, err)
	require.Equal(d.t, finished, mark == nil, "only a finished move lets servers start")
	return finished
}

func (d destination) requireIndex(index uint64) {
	list, err := d.List(d.t.Context(), backend.ListQuery{})
	require.NoError(d.t, err)
	var keys []string
	for _, it := range list.Items {
		keys = append(keys, it.Name)
	}
	require.Equal(d.t, []string{hostkeys.Keyring, tokenAt(index)}, keys)
}

func TestNewestServerWinsInAnyOrder(t *testing.T) {
	dirs := []string{stoppedServer(t, "a", 5), stoppedServer(t, "b", 9), stoppedServer(t, "c", 7)}
	for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		d := newDestination(t)
		require.False(t, d.finishes(Import{Path: stoppedServer(t, "a", 2), Ahead: true}))
		require.False(t, d.finishes(Import{Path: dirs[order[0]]}))
		require.False(t, d.finishes(Import{Path: dirs[order[1]]}))
		require.False(t, d.finishes(Import{Path: dirs[order[0]]}), "a server counts once")
		require.True(t, d.finishes(Import{Path: dirs[order[2]]}))
		d.requireIndex(9)

		_, err := d.try(Import{Path: dirs[0]})
		require.Error(t, err, "the servers may have used the ring since")
		d.requireIndex(9)
	}
}

func TestServersMoveAtOnce(t *testing.T) {
	d, done := newDestination(t), make(chan error)
	for index, id := range []string{"a", "b", "c"} {
		dir := stoppedServer(t, id, uint64(index+1))
		go func() {
			_, err := d.try(Import{Path: dir})
			done <- err
		}()
	}
	for range 3 {
		require.NoError(t, <-done)
	}
	d.requireIndex(3)
}

func TestMissingServerNeedsTheFlag(t *testing.T) {
	d, a, b := newDestination(t), stoppedServer(t, "a", 5), stoppedServer(t, "b", 4)
	require.False(t, d.finishes(Import{Path: a, Missing: 1}))
	require.False(t, d.finishes(Import{Path: b}))
	require.True(t, d.finishes(Import{Path: b, Missing: 1}))
	d.requireIndex(5)
}

func TestServersThatMayHaveRunAreComparedAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDestination(t)
		require.False(t, d.finishes(Import{Path: stoppedServer(t, "a", 5)}))
		require.False(t, d.finishes(Import{Path: stoppedServer(t, "b", 5)}))
		require.False(t, d.finishes(Import{Path: stoppedServer(t, "a", 8)}))
		require.False(t, d.finishes(Import{Path: stoppedServer(t, "c", 8)}))
		<-time.After(moveLife + time.Second)
		require.False(t, d.finishes(Import{Path: stoppedServer(t, "b", 9)}))
	})
}

func TestDirectoriesThatAreRefused(t *testing.T) {
	running := stoppedServer(t, "b", 5)
	db, err := bbolt.Open(filepath.Join(running, raftDatabase), 0, nil)
	require.NoError(t, err)
	defer db.Close()
	d := newDestination(t)
	require.False(t, d.finishes(Import{Path: stoppedServer(t, "a", 5)}))
	for want, dir := range map[string]string{
		"a server is running":     running,
		"has no vault.db":         t.TempDir(),
		"never been part":         stoppedServer(t, "c", 0),
		"belong to different clu": serverAmong(t, "x", 9, "x", "y"),
	} {
		_, err := d.try(Import{Path: dir})
		require.ErrorContains(t, err, want)
	}
}

func TestDamagedDirectoryCausesNoCrash(t *testing.T) {
	dir, random := stoppedServer(t, "a", 5), rand.New(rand.NewPCG(1, 2))
	file := filepath.Join(dir, raftDatabase)
	whole, err := os.ReadFile(file)
	require.NoError(t, err)
	page, refused := os.Getpagesize(), 0
	for range 100 {
		damaged := bytes.Clone(whole)[:page*(2+random.IntN(len(whole)/page-1))]
		damaged[page*random.IntN(len(damaged)/page)+random.IntN(16)] ^= 0xff // in the header of a page
		require.NoError(t, os.WriteFile(file, damaged, 0o600))
		if _, err := newDestination(t).try(Import{Path: dir, DryRun: true}); err != nil {
			refused++
		}
	}
	require.Positive(t, refused)
}
