package barrier_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

const (
	testKey     = "dir/key"
	testPrefix  = "dir/"
	testSession = "session"
)

func openStore(t *testing.T, fs vfs.FS) *store.Store {
	s, err := store.Open(store.Options{Memory: true, FS: fs, CacheBytes: 1 << 20})
	require.NoError(t, err)
	return s
}

// replaceDisk gives a member that has not started a disk that can stall, fail and lose power.
func (m *member) replaceDisk() {
	require.NoError(m.t, m.Core.Store.Close())
	m.disk = vfs.NewCrashableMem()
	m.Core.Store = openStore(m.t, errorfs.Wrap(m.disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		isSync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
		if hook := m.onSync.Load(); hook != nil && isSync && strings.HasSuffix(op.Path, ".log") {
			return (*hook)()
		}
		return nil
	})))
}

// damageDisk gives a member that has not started a disk with an unreadable cell for testKey, and returns its ballot.
func (m *member) damageDisk() register.Ballot {
	t, disk := m.t, vfs.NewMem()
	reopen := func() {
		require.NoError(t, m.Core.Store.Close())
		s, err := store.Open(store.Options{Dir: "data", FS: disk})
		require.NoError(t, err)
		m.Core.Store = s
	}
	reopen()
	// Large values, here and in the neighbors, keep all other rows out of the cell's block.
	var writes []register.Write
	for _, key := range []string{testPrefix + "a", testKey, testPrefix + "z"} {
		cell := newCell()
		cell.Value.Data = make([]byte, 64<<10)
		rand.Read(cell.Value.Data)
		writes = append(writes, register.Write{Key: key, Cell: cell})
	}
	done := make(chan error, 1)
	m.Core.Store.Commit(0, writes, func(_ uint64, err error) { done <- err })
	require.NoError(t, <-done)
	m.Core.Store.Scrub() // which writes the cells to a table
	ringtest.Eventually(t, func() bool { return !m.Core.Store.ScrubReport().Running }, "the scrub ends")
	names, err := disk.List("data/db")
	require.NoError(t, err)
	for _, name := range names {
		table := readFile(t, disk, "data/db/"+name)
		at := bytes.Index(table, writes[1].Cell.Value.Data[100:116])
		if strings.HasSuffix(name, ".sst") && at >= 0 {
			table[at] ^= 1
			writeFile(t, disk, "data/db/"+name, table)
		}
	}
	reopen()
	_, _, err = m.Core.Store.Load(testKey)
	require.ErrorIs(t, err, register.ErrUnreadable)
	return writes[1].Cell.Accepted
}

func readFile(t *testing.T, disk vfs.FS, path string) []byte {
	f, err := disk.Open(path)
	require.NoError(t, err)
	defer f.Close()
	data, err := io.ReadAll(f)
	require.NoError(t, err)
	return data
}

func writeFile(t *testing.T, disk vfs.FS, path string, data []byte) {
	f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.Write(data)
	require.NoError(t, errors.Join(err, f.Close()))
}

// afterPowerLoss returns the store with which the member would restart if it lost power now.
func (m *member) afterPowerLoss() *store.Store {
	s := openStore(m.t, m.disk.CrashClone(vfs.CrashCloneCfg{}))
	m.t.Cleanup(func() { require.NoError(m.t, s.Close()) })
	return s
}

// newCell returns a live cell that testSession holds.
func newCell() register.Cell {
	b := register.Ballot{Time: register.Timestamp(time.Now()), Node: 1}
	return register.Cell{Accepted: b, Value: register.Value{
		Live: true, Create: 1, Holding: register.Holding{Session: testSession}, Lineage: []register.Past{{Write: b, Op: b}},
	}}
}

// beginWrite submits a cell for testKey to this member's store alone.
func (m *member) beginWrite() <-chan error {
	done := make(chan error, 1)
	m.Core.Store.Commit(0, []register.Write{{Key: testKey, Cell: newCell()}}, func(_ uint64, err error) { done <- err })
	return done
}

func (m *member) write() { require.NoError(m.t, <-m.beginWrite()) }

func hasKey(t *testing.T, s *store.Store) bool {
	_, found, err := s.Load(testKey)
	require.NoError(t, err)
	return found
}

// gate blocks the goroutines that pass it until it is opened, at the latest when the test ends.
type gate struct {
	reached    chan struct{}
	pass, open func()
}

func newGate(t *testing.T) *gate {
	reached, opened := make(chan struct{}), make(chan struct{})
	g := &gate{reached: reached, open: sync.OnceFunc(func() { close(opened) })}
	arrive := sync.OnceFunc(func() { close(reached) })
	g.pass = func() {
		arrive()
		<-opened
	}
	t.Cleanup(g.open)
	return g
}

// stallSync writes testKey, and stalls the sync of that write.
func (m *member) stallSync() (resume func()) {
	g := newGate(m.t)
	hook := func() error {
		g.pass()
		return nil
	}
	m.onSync.Store(&hook)
	m.beginWrite()
	<-g.reached
	return g.open
}

// gateCommits stops the store's committer after the writes that have been submitted so far.
func (m *member) gateCommits() *gate {
	g := newGate(m.t)
	m.Core.Store.Commit(0, nil, func(uint64, error) { g.pass() })
	return g
}

// holdCommits keeps further cells and votes in the store's queue. Fences and configurations overtake them.
func (m *member) holdCommits() (resume func()) {
	g := m.gateCommits()
	<-g.reached
	return g.open
}
