package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// nthFault fails one operation of a file system: the n-th of those that match.
type nthFault struct {
	match func(errorfs.Op) bool

	mu     sync.Mutex
	left   int
	failed *errorfs.Op
	// removed holds the paths that were removed or renamed after the failure.
	removed []string
}

func (f *nthFault) MaybeError(op errorfs.Op) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.failed != nil && removes(op):
		f.removed = append(f.removed, op.Path)
	case f.failed != nil || !f.match(op):
	case f.left > 0:
		f.left--
	default:
		f.failed = &op
		return syscall.EIO
	}
	return nil
}

func (f *nthFault) String() string { return "n-th fault" }

func removes(op errorfs.Op) bool {
	return op.Kind == errorfs.OpRemove || op.Kind == errorfs.OpRemoveAll || op.Kind == errorfs.OpRename
}

// forEachFault runs a test in virtual time with a fault at each matching operation, and last with one that is not reached.
func forEachFault(t *testing.T, match func(errorfs.Op) bool, test func(*testing.T, *nthFault)) {
	for n, reached := 0, true; reached; n++ {
		f := &nthFault{match: match, left: n}
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				defer func() { t.Logf("the operation that failed: %+v", f.failed) }()
				test(t, f)
			})
		})
		reached = f.failed != nil
	}
}

func powerCut(mem *vfs.MemFS) *vfs.MemFS { return mem.CrashClone(vfs.CrashCloneCfg{}) }

// databaseOf returns only the files of the database.
func databaseOf(files image) image {
	files = maps.Clone(files)
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return !strings.HasPrefix(name, "/db/") })
	return files
}

// requireEmptied requires a directory in which the next start creates a new member.
func requireEmptied(t *testing.T, fs vfs.FS, retired bool) {
	t.Helper()
	files := imageOf(t, fs, "data")
	f, err := parseFormat(files["/"+formatName])
	require.NoError(t, err)
	require.Equal(t, stateNew, f.State)
	_, marked := files["/"+RetiredName]
	require.Equal(t, retired, marked)
}

// TestEmptyingWithEachOperationFailing checks that the database outlives any failure before its removal, and that
// it goes only once no power cut could bring its member back.
func TestEmptyingWithEachOperationFailing(t *testing.T) {
	images, _ := sweepImages(t, rand.New(rand.NewPCG(0, 0)), 4)
	for name, tc := range map[string]struct {
		empty          func(fs vfs.FS, dir string) error
		marker         []byte
		retires, keeps bool
	}{
		"discard":      {empty: func(fs vfs.FS, dir string) error { return discard(fs, dir, false) }},
		"retire":       {empty: RetireOn, retires: true},
		"retire again": {empty: RetireOn, retires: true, marker: []byte("the agent's note")},
		"set aside":    {empty: SetAside, retires: true, keeps: true},
	} {
		files := maps.Clone(images[1])
		others := image{"/notes": []byte("the operator's")}
		if tc.marker != nil {
			others["/"+RetiredName] = tc.marker
		}
		maps.Copy(files, others)
		requireKept := func(t *testing.T, fs vfs.FS) {
			for _, dir := range asideNames {
				if aside := imageOf(t, fs, "data/"+dir); len(databaseOf(aside)) > 0 {
					require.Equal(t, images[1], aside)
					return
				}
			}
			require.False(t, tc.keeps, "the store is lost")
		}
		t.Run(name, func(t *testing.T) {
			forEachFault(t, anywhere, func(t *testing.T, f *nthFault) {
				mem := files.mount(t)
				watched := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if op.Kind == errorfs.OpRename && op.Path == "data/"+formatTmpName && tc.retires {
						require.Contains(t, imageOf(t, powerCut(mem), "data"), "/"+RetiredName, "the new member could bootstrap")
					}
					if op.Kind == errorfs.OpRemoveAll && op.Path == "data/db" {
						requireEmptied(t, powerCut(mem), tc.retires)
						requireKept(t, powerCut(mem))
					}
					return nil
				}))
				err := tc.empty(errorfs.Wrap(watched, f), "data")
				if f.failed != nil && f.failed.Kind != errorfs.OpStat { // Most of them have a safe default.
					require.ErrorIs(t, err, syscall.EIO)
					require.NotContains(t, f.removed, "data/db")
				}
				if err != nil {
					require.NoError(t, tc.empty(watched, "data"))
				}

				after := powerCut(mem)
				requireEmptied(t, after, tc.retires)
				requireKept(t, after)
				left := imageOf(t, after, "data")
				require.Empty(t, databaseOf(left))
				require.NotContains(t, left, "/"+receiptName)
				for name, content := range others {
					require.Equal(t, content, left[name], name)
				}
			})
		})
	}
}

func TestOnlyAnIdleDataDirectoryIsEmptied(t *testing.T) {
	images, _ := sweepImages(t, rand.New(rand.NewPCG(0, 0)), 4)
	newer := maps.Clone(images[1])
	newer["/"+formatName] = fmt.Appendf(nil, `{"product":"chord-plugin data","format":%d}`+"\n", newestFormat+1)
	for name, empty := range map[string]func(vfs.FS, string) error{"retire": RetireOn, "set aside": SetAside} {
		for want, files := range map[string]image{
			"not a chord-plugin data directory": {"/db/theirs": []byte("x")},
			"not written by chord-plugin":       {"/db/theirs": []byte("x"), "/" + formatName: []byte("PNG")},
			"run the version that wrote it":     newer,
		} {
			mem := files.mount(t)
			require.ErrorContains(t, empty(mem, "data"), want, name)
			require.Equal(t, files, imageOf(t, mem, "data"), name)
		}
	}

	dir := t.TempDir()
	require.NoError(t, Discard(dir+"/missing"))
	require.NoError(t, Retire(dir))
	require.Len(t, tree(t, dir), 1, "neither a missing nor an empty directory becomes a data directory")

	s := mustOpen(t, Options{Dir: dir})
	for _, err := range []error{Discard(dir), Retire(dir), SetAside(vfs.Default, dir)} {
		require.ErrorIs(t, err, ErrInUse)
	}
	require.NoError(t, s.Close())
	require.DirExists(t, dir+"/db")

	// Only SetAside may empty a damaged directory, because salvage may need its store.
	require.NoError(t, os.Remove(dir+"/"+formatName))
	require.ErrorIs(t, Discard(dir), ErrDamaged)
	require.DirExists(t, dir+"/db")
}

// A discarded member's database may still be there, in whole or in part, when the next one starts.
func TestNewMemberInheritsNothing(t *testing.T) {
	images, want := sweepImages(t, rand.New(rand.NewPCG(0, 0)), 4)
	interrupted := &fault{err: syscall.EIO, hit: on(errorfs.OpRemoveAll, "data/db")}
	interrupted.on.Store(true)
	mem := images[1].mount(t)
	require.ErrorIs(t, discard(interrupted.wrap(mem), "data", false), syscall.EIO)
	_, err := Open(small(interrupted.wrap(mem)))
	require.ErrorIs(t, err, syscall.EIO)

	s := mustOpen(t, small(mem))
	require.EqualValues(t, firstBoot, s.Identity().Boot)
	for key := range want {
		_, found, err := s.Load(key)
		require.NoError(t, err)
		require.False(t, found, key)
	}
}

// fullFS reports a full disk, but accepts writes.
type fullFS struct{ vfs.FS }

func (fullFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: smallDisk, UsedBytes: smallDisk}, nil
}

// leftoverTable is the output of a compaction that a crash has interrupted.
const leftoverTable = "/db/900000.sst"

// TestStartOnAFullDiskWithEachOperationFailing covers a start up to its removal of leftovers. The writes are in tables,
// and in logs that have not been flushed.
func TestStartOnAFullDiskWithEachOperationFailing(t *testing.T) {
	images, want := sweepImages(t, rand.New(rand.NewPCG(0, 0)), 12)
	files := images[0]
	files[leftoverTable], files["/db/notes.sst"], files["/db/900001"] = []byte("x"), []byte("x"), []byte("x")
	var removing bool
	beforeRemoval := func(op errorfs.Op) bool {
		removing = removing || op.Path == "data"+leftoverTable && removes(op)
		return !removing && op.Kind != errorfs.OpFileRead && op.Kind != errorfs.OpFileReadAt // see TestOpenWithReadErrors
	}
	forEachFault(t, beforeRemoval, func(t *testing.T, f *nthFault) {
		removing = false
		mem := files.mount(t)
		s, err := Open(Options{Dir: "data", FS: fullFS{errorfs.Wrap(mem, f)}, tune: noCompactions})
		if err == nil {
			require.NoError(t, s.Close())
		}
		if f.failed != nil && (isSync(*f.failed) || f.failed.Kind == errorfs.OpOpenDir) {
			require.Empty(t, f.removed, "the manifest on the disk may still name these files")
		}
		after := imageOf(t, mem, "data")
		require.Contains(t, after, "/db/notes.sst")
		require.Contains(t, after, "/db/900001")
		if err == nil || !assert.ObjectsAreEqual(files, after) {
			require.True(t, opensRight(t, after, "", want))
		}
	})
}

func TestLeftoversGoOnlyOnceTheManifestIsDurable(t *testing.T) {
	images, _ := sweepImages(t, rand.New(rand.NewPCG(0, 0)), 4)
	images[0][leftoverTable] = []byte("x")
	var synced []string
	stop := &fault{err: syscall.EIO, hit: func(op errorfs.Op) bool {
		if isSync(op) {
			synced = append(synced, op.Path)
		}
		return removes(op)
	}}
	stop.on.Store(true)
	_, err := Open(Options{Dir: "data", FS: fullFS{stop.wrap(images[0].mount(t))}})
	require.ErrorIs(t, err, syscall.EIO)
	require.EqualValues(t, 1, stop.hits.Load())
	require.Contains(t, synced, "data/db")
	for name := range images[0] {
		if strings.HasPrefix(name, "/db/"+manifestPrefix) {
			require.Contains(t, synced, "data"+name)
		}
	}
}

func TestTrimmingALogKeepsItsContent(t *testing.T) {
	path := t.TempDir() + "/000001.log"
	require.NoError(t, os.WriteFile(path, []byte("batches"), 0o600))
	trimPreallocated(path)
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "batches", string(content))
}

// TestRepairWithEachWriteFailing checks that a repair drops the damaged table only once its copy is complete.
func TestRepairWithEachWriteFailing(t *testing.T) {
	damaged, tables := layered(t)
	flipInTable(t, damaged, tableOf(tables, cellRows), 10)
	var repairing atomic.Bool
	writes := func(op errorfs.Op) bool { return repairing.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite }
	forEachFault(t, writes, func(t *testing.T, f *nthFault) {
		mem := powerCut(damaged)
		s := openUncompacted(t, errorfs.Wrap(mem, f))
		d := scrubbed(t, s)[0]
		keep := refill(t, s, d)
		repairing.Store(true)
		err := s.Repair(d, keep)
		repairing.Store(false)
		_ = s.Close() // The fault may have failed the store.

		s = openUncompacted(t, powerCut(mem))
		remaining := scrubbed(t, s)
		if err == nil {
			require.Empty(t, remaining)
		}
		for _, d := range remaining {
			require.NoError(t, s.Repair(d, keep))
		}
		require.Empty(t, unreadableKeys(t, s))
		requireExactHeads(t, s)
	})
}

// The index row of a cell that cannot be read may be all that makes its key expire once the cell is repaired.
func TestUnreadableCellKeepsItsIndexRow(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	s := openUncompacted(t, mem)
	rowOf := func(key string) []byte { return append([]byte{tableExpiring}, key...) }
	b := s.db.NewBatch()
	defer b.Close()
	require.NoError(t, s.prune(b, [][]byte{rowOf(unreadableKeys(t, s)[0]), rowOf(layeredKey(layeredKeys - 1))}))
	require.Zero(t, b.Count())
	require.NoError(t, s.prune(b, [][]byte{rowOf("gone")}))
	require.EqualValues(t, 1, b.Count())
}

func TestStoreWithoutAFormatFileIsSetAside(t *testing.T) {
	images, _ := sweepImages(t, rand.New(rand.NewPCG(0, 0)), 4)
	files := images[1]
	delete(files, "/"+formatName)
	mem := files.mount(t)
	require.NoError(t, SetAside(mem, "data"))
	require.Equal(t, files, imageOf(t, mem, "data/damaged-1"))
	require.Equal(t, []string{"data/damaged-1"}, mustOpen(t, small(mem)).StoresSetAside())
}

func TestStartOnAFullDiskKeepsEachLogThatItReplays(t *testing.T) {
	mem, want := vfs.NewCrashableMem(), map[string]uint64{}
	s := mustOpen(t, Options{Dir: "data", FS: mem})
	for i := range uint64(10) { // The first memtables are too small to start a flush, and each has its own log.
		put(t, s, fmt.Sprint(i), cellOf(i, 100_000))
		want[fmt.Sprint(i)] = i
	}
	mem = killed(mem)
	s = mustOpen(t, Options{Dir: "data", FS: fullFS{mem}, tune: noCompactions})
	require.NoError(t, s.Close())
	require.True(t, opensRight(t, imageOf(t, mem, "data"), "", want))
}

// TestRepairOfAnIndexWaitsForTheCells damages both, so that the index cannot be rebuilt before its table is dropped.
func TestRepairOfAnIndexWaitsForTheCells(t *testing.T) {
	mem, tables := layered(t)
	expiring := span{string(tableExpiring), string(tableExpiring + 1)}
	for _, in := range tables {
		if in.overlaps(expiring) {
			flipInTable(t, mem, in, 10)
		}
	}
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	s := openUncompacted(t, mem)
	damage := scrubbed(t, s)
	index := damage[slices.IndexFunc(damage, func(d Damage) bool { return d.loses(expiring) })]
	require.ErrorIs(t, s.Repair(index, nil), register.ErrUnreadable)
	require.Len(t, scrubbed(t, s), len(damage))
}

func TestRepairOfCellsKeepsTheChangeLog(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	s := openUncompacted(t, mem)
	d := scrubbed(t, s)[0]
	require.NoError(t, s.Repair(d, refill(t, s, d)))
	_, whole := s.LogOrigin()
	require.True(t, whole)
}
