package store

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

var sweepSeeds = flag.Uint64("sweep-seeds", 2, "the number of seeds of TestFileSweep")

// image holds the files of a data directory by their relative paths.
type image map[string][]byte

func imageOf(t *testing.T, fs vfs.FS, root string) image {
	files := image{}
	for _, dir := range []string{"/", "/db/"} {
		names, _ := fs.List(root + dir)
		for _, name := range names {
			if info, err := fs.Stat(root + dir + name); err == nil && !info.IsDir() && name != lockName {
				files[dir+name], err = readFile(fs, root+dir+name, 1<<30)
				require.NoError(t, err)
			}
		}
	}
	return files
}

// mount returns a file system that has the files in "data".
func (files image) mount(t *testing.T) *vfs.MemFS {
	fs := vfs.NewCrashableMem()
	require.NoError(t, fs.MkdirAll("data/db", 0o700))
	for name, b := range files {
		f, err := fs.Create("data"+name, vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = f.Write(slices.Clone(b))
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	return killed(fs)
}

// killed returns the files as the death of the process would leave them.
func killed(fs *vfs.MemFS) *vfs.MemFS {
	return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
}

// sweepImages returns a directory after a crash and after a clean stop, and the last write of each key. With
// many writes, it has several tables and, at the crash, several logs that are not flushed. With few, all writes of
// the first start are in one table.
func sweepImages(t *testing.T, rng *rand.Rand, writes uint64) (images [2]image, want map[string]uint64) {
	fs, want := vfs.NewCrashableMem(), map[string]uint64{}
	for boot := range uint64(2) {
		s := mustOpen(t, Options{Dir: "data", FS: fs, tune: noCompactions})
		for i := range writes {
			key, n := fmt.Sprint("key", rng.IntN(60)), 100*boot+i
			put(t, s, key, cellOf(n, 8000+rng.IntN(4000)))
			if want[key] = n; i == 5 || i == 10 {
				require.NoError(t, s.db.Flush())
			}
		}
		crashed := killed(fs)
		require.NoError(t, s.Close())
		images, fs = [2]image{imageOf(t, crashed, "data"), imageOf(t, fs, "data")}, crashed
	}
	return images, want
}

// TestFileSweep flips a bit in, truncates and deletes each file. The store must refuse to open, or return for
// each key its last value or an error.
func TestFileSweep(t *testing.T) {
	places := 4 // in each file
	if testing.Short() {
		places = 1
	}
	for seed := range *sweepSeeds {
		rng := rand.New(rand.NewPCG(seed, 0))
		images, want := sweepImages(t, rng, []uint64{45, 4}[seed%2])
		for i, stop := range []string{"crash", "clean stop"} {
			require.True(t, opensRight(t, images[i], "", want))
			for _, name := range slices.Sorted(maps.Keys(images[i])) {
				files, good := maps.Clone(images[i]), images[i][name]
				try := func(what ...any) {
					t.Run(fmt.Sprint("seed ", seed, " ", stop, name, what), func(t *testing.T) { opensRight(t, files, name, want) })
				}
				delete(files, name)
				try("deleted")
				for range min(len(good), places) {
					at := rng.IntN(len(good))
					files[name] = good[:at]
					try("truncated", at)
					files[name] = slices.Clone(good)
					files[name][at] ^= 1 << rng.IntN(8)
					try("flipped", at)
				}
			}
		}
	}
}

// opensRight checks the outcome of damage to one file, and reports whether the store opens.
func opensRight(t *testing.T, files image, damaged string, want map[string]uint64) bool {
	fs, table := files.mount(t), strings.HasSuffix(damaged, tableSuffix)
	s, err := Open(Options{Dir: "data", FS: fs, tune: noCompactions})
	if err != nil {
		if !strings.Contains(err.Error(), "run the version that wrote it") { // the flip hit the format's number
			require.ErrorIs(t, err, ErrDamaged)
			require.ErrorContains(t, err, "start with an empty directory as a new member")
		}
		after := imageOf(t, fs, "data")
		for name, b := range files {
			// Damage inside a table may show only once the logs have been flushed.
			if !table || strings.HasSuffix(name, tableSuffix) {
				require.Equal(t, b, after[name], "the refusal has changed %s", name)
			}
		}
		return false
	}
	defer s.Close()
	require.Equal(t, DefaultShards, s.Shards())
	for key, n := range want {
		c, ok, err := s.Load(key)
		if err != nil && table {
			continue
		}
		require.NoError(t, err)
		require.True(t, ok, "%s is lost", key)
		require.Equal(t, n, numberOf(c), key)
	}
	return true
}

func TestAlteredShardsAreNoticed(t *testing.T) {
	images, want := sweepImages(t, rand.New(rand.NewPCG(0, 0)), 4)
	images[1]["/FORMAT"] = []byte(strings.Replace(string(images[1]["/FORMAT"]), "16", "17", 1))
	require.False(t, opensRight(t, images[1], formatName, want))
}

// TestCleanStopFlushesSmallMemtables stops a new store, whose first memtables are too small to start a flush.
func TestCleanStopFlushesSmallMemtables(t *testing.T) {
	fs, want := vfs.NewMem(), map[string]uint64{}
	s := mustOpen(t, Options{Dir: "data", FS: fs})
	for i := range uint64(30) {
		put(t, s, fmt.Sprint(i), cellOf(i, 100_000))
		want[fmt.Sprint(i)] = i
	}
	require.NoError(t, s.Close())
	files := imageOf(t, fs, "data")
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return strings.HasSuffix(name, logSuffix) })
	require.True(t, opensRight(t, files, "", want))
	delete(files, "/"+receiptName)
	require.False(t, opensRight(t, files, "", want), "nothing shows that the logs were empty")
}

// TestSetAside cuts the power at each step, and then fills the remaining places.
func TestSetAside(t *testing.T) {
	images, _ := sweepImages(t, rand.New(rand.NewPCG(0, 0)), 4)
	files := images[1]
	files["/FORMAT"] = []byte("damaged")
	mem := files.mount(t)
	disks := []vfs.FS{mem}
	require.NoError(t, SetAside(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if changesDisk(op) {
			disks = append(disks, mem.CrashClone(vfs.CrashCloneCfg{}))
		}
		return nil
	})), "data"))
	for _, fs := range disks {
		s, err := Open(small(fs))
		if err != nil {
			require.ErrorIs(t, err, ErrDamaged)
			require.NoError(t, SetAside(fs, "data"))
			s = mustOpen(t, small(fs))
		}
		require.EqualValues(t, 1, s.Identity().Boot)
		require.NotEmpty(t, s.RetiredMarker())
		require.Equal(t, files, imageOf(t, fs, s.StoresSetAside()[0]))
		require.NoError(t, s.Close())
	}
	require.NoError(t, SetAside(mem, "data"))
	require.NoError(t, mustOpen(t, small(mem)).Close())
	before := imageOf(t, mem, "data")
	require.ErrorContains(t, SetAside(mem, "data"), "damaged-1 and damaged-2 already hold damaged stores")
	require.Equal(t, before, imageOf(t, mem, "data"))
}
