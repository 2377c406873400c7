package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
)

// stoppedServer returns the directory of one of the servers a, b and c. Its only token is named after its index.
func stoppedServer(t *testing.T, id string, index uint64) string {
	return serverAmong(t, id, index, "a", "b", "c")
}

func serverAmong(t *testing.T, id string, index uint64, peers ...string) string {
	dir, keys := t.TempDir(), map[string][]byte{hostkeys.Keyring: []byte("keyring"), tokenAt(index): []byte("token")}
	migratetest.RaftDir{ID: id, Index: index, Peers: peers, Keys: keys}.Write(t, dir)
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

// start runs an import in the background, until it has to wait. The result is nil until the import has ended.
func (d destination) start(m Import) (result func() *ending) {
	var ended atomic.Pointer[ending]
	go func() {
		report, err := d.try(m)
		ended.Store(&ending{report, err})
	}()
	<-time.After(time.Second)
	return ended.Load
}

type ending struct {
	*ImportReport
	err error
}

func (d destination) put(key string, value []byte) {
	_, err := d.Put(d.t.Context(), key, value, backend.PutOptions{})
	require.NoError(d.t, err)
}

func (d destination) has(key string) bool {
	e, err := d.Get(d.t.Context(), key, backend.GetOptions{})
	require.NoError(d.t, err)
	return e != nil
}

// requireMoved checks that all imports have ended with the same result.
func (d destination) requireMoved(index uint64, results ...func() *ending) {
	for _, result := range results {
		require.NotNil(d.t, result())
		require.NoError(d.t, result().err)
		require.Equal(d.t, index, result().Move.Newest().Index)
		require.Equal(d.t, 2, result().Move.Keys)
	}
	d.requireIndex(index)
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
	dirs := []string{stoppedServer(t, "a", 5), stoppedServer(t, "b", 9), stoppedServer(t, "c", 9), stoppedServer(t, "c", 7)}
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 3}, {3, 1, 0}, {0, 3, 1}} {
		synctest.Test(t, func(t *testing.T) {
			d := newDestination(t)
			_, err := d.try(Import{Path: stoppedServer(t, "a", 2), Ahead: true})
			require.NoError(t, err)
			first, second := d.start(Import{Path: dirs[order[0]]}), d.start(Import{Path: dirs[order[1]]})
			require.True(t, d.has(tokenAt(2)) && d.has(hostkeys.Migration))
			require.False(t, d.has(hostkeys.Keyring), "a running server would become active")
			d.requireMoved(9, first, second, d.start(Import{Path: dirs[order[2]]}))
		})
	}
}

func TestUsedRingIsNotReplaced(t *testing.T) {
	d := newDestination(t)
	_, err := d.try(Import{Path: serverAmong(t, "a", 5, "a")})
	require.NoError(t, err)
	for _, ahead := range []bool{false, true} {
		_, err = d.try(Import{Path: serverAmong(t, "a", 6, "a"), Ahead: ahead})
		require.ErrorContains(t, err, "servers may have used the ring")
		d.requireIndex(5)
	}
}

func TestServerCountsOnceAndOnlyWhileItsImportRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, a := newDestination(t), stoppedServer(t, "a", 5)
		results := []func() *ending{d.start(Import{Path: a}), d.start(Import{Path: a}), d.start(Import{Path: stoppedServer(t, "b", 5)})}
		<-time.After(3 * moveWait)
		results = append(results, d.start(Import{Path: stoppedServer(t, "c", 5)}))
		<-time.After(2 * moveWait)
		for _, result := range results {
			require.ErrorContains(t, result().err, "did not appear")
		}
		require.False(t, d.has(tokenAt(5)))
	})
}

func TestMissingServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, a, b := newDestination(t), stoppedServer(t, "a", 5), stoppedServer(t, "b", 4)
		_, err := d.try(Import{Path: b, Missing: 2})
		require.ErrorContains(t, err, "no majority")
		d.requireMoved(5, d.start(Import{Path: b, Missing: 1}), d.start(Import{Path: a}))

		d = newDestination(t)
		d.requireMoved(4, d.start(Import{Path: b, Missing: 2, AcceptMinority: true}))
	})
}

func TestNonVotersMakeNoMajority(t *testing.T) {
	dir := t.TempDir()
	keys := map[string][]byte{hostkeys.Keyring: []byte("keyring")}
	migratetest.RaftDir{ID: "a", Index: 5, Peers: []string{"a", "b", "c"}, NonVoters: []string{"d", "e"}, Keys: keys}.Write(t, dir)
	synctest.Test(t, func(t *testing.T) {
		_, err := newDestination(t).try(Import{Path: dir, Missing: 2})
		require.ErrorContains(t, err, "no majority of the 3 voters")
	})
}

func TestOlderServerDoesNotStandInForAFailedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, newest := newDestination(t), stoppedServer(t, "c", 9)
		a := d.start(Import{Path: stoppedServer(t, "a", 5), Missing: 1})
		decline := func(context.Context, func(string) bool) error {
			<-time.After(time.Minute)
			return errors.New("declined")
		}
		failed := d.start(Import{Path: newest, Confirm: decline})
		b := d.start(Import{Path: stoppedServer(t, "b", 4)})
		<-time.After(2 * time.Minute)
		require.ErrorContains(t, failed().err, "declined")
		require.False(t, d.has(tokenAt(5)))
		d.requireMoved(9, a, b, d.start(Import{Path: newest}))
	})
}

func TestMarkBesideAKeyringPermitsNothing(t *testing.T) {
	d := newDestination(t)
	_, err := d.try(Import{Path: serverAmong(t, "a", 6, "a")})
	require.NoError(t, err)
	d.put(hostkeys.Migration, hostkeys.DestinationMark(time.Now()))
	_, err = d.try(Import{Path: serverAmong(t, "a", 5, "a")})
	require.ErrorContains(t, err, "servers may have used the ring")
	_, err = d.try(Import{Path: serverAmong(t, "a", 6, "a")})
	require.NoError(t, err)
	d.requireIndex(6)
}

func TestMoveDeletesOnlyTheServersKeys(t *testing.T) {
	const foreign = "bao/" + hostkeys.Keyring
	d, dir := newDestination(t), serverAmong(t, "a", 6, "a")
	_, err := d.try(Import{Path: serverAmong(t, "a", 5, "a"), Ahead: true})
	require.NoError(t, err)
	d.put(foreign, nil)
	_, err = d.try(Import{Path: dir})
	require.ErrorContains(t, err, "has 1 key not in the source")
	_, err = d.try(Import{Path: dir, Others: KeepOthers})
	require.NoError(t, err)
	require.True(t, d.has(foreign))
	require.False(t, d.has(tokenAt(5)))
}

func TestFormerServersDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDestination(t)
		former, removed := d.start(Import{Path: serverAmong(t, "e", 2, "a", "b", "c", "d", "e")}), d.start(Import{Path: stoppedServer(t, "d", 3)})
		a, b := d.start(Import{Path: stoppedServer(t, "a", 5)}), d.start(Import{Path: stoppedServer(t, "b", 6)})
		require.Nil(t, b())
		d.requireMoved(7, former, removed, a, b, d.start(Import{Path: stoppedServer(t, "c", 7)}))
	})
}

func TestLateNewerServerStopsTheMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDestination(t)
		slow := func(context.Context, func(string) bool) error {
			<-time.After(time.Minute)
			return nil
		}
		a := d.start(Import{Path: stoppedServer(t, "a", 5), Missing: 1, Confirm: slow})
		d.start(Import{Path: stoppedServer(t, "b", 4)})
		d.start(Import{Path: stoppedServer(t, "c", 9)})
		<-time.After(2 * time.Minute)
		require.ErrorContains(t, a().err, "c has appeared meanwhile")
		require.True(t, d.has(hostkeys.Migration))
	})
}

func TestDirectoriesThatAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running := stoppedServer(t, "b", 5)
		db, err := bbolt.Open(filepath.Join(running, raftDatabase), 0, nil)
		require.NoError(t, err)
		defer db.Close()
		d := newDestination(t)
		d.start(Import{Path: stoppedServer(t, "a", 5)})
		for want, dir := range map[string]string{
			"a server is running": running,
			"has no vault.db":     t.TempDir(),
			"never been part":     stoppedServer(t, "c", 0),
		} {
			_, err := d.try(Import{Path: dir})
			require.ErrorContains(t, err, want)
		}
		require.ErrorContains(t, d.start(Import{Path: serverAmong(t, "x", 9, "x", "y")})().err, "different clusters")
	})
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
