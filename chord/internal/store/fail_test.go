package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// fault makes the matching file system operations fail while it is on.
type fault struct {
	on   atomic.Bool
	hits atomic.Int64
	hit  func(errorfs.Op) bool
	err  error
}

func (f *fault) wrap(under vfs.FS) vfs.FS {
	return errorfs.Wrap(under, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if f.on.Load() && f.hit(op) {
			f.hits.Add(1)
			return f.err
		}
		return nil
	}))
}

func on(kind errorfs.OpKind, part string) func(errorfs.Op) bool {
	return func(op errorfs.Op) bool { return op.Kind == kind && strings.Contains(op.Path, part) }
}

func onSync(part string) func(errorfs.Op) bool {
	return func(op errorfs.Op) bool { return isSync(op) && strings.Contains(op.Path, part) }
}

// TestDiskFailures fails each kind of operation under load. The store must fail permanently, report the
// cause, call OnFail once, acknowledge nothing afterwards, close cleanly, and leave everything that it
// acknowledged on the disk.
func TestDiskFailures(t *testing.T) {
	for _, tc := range []struct {
		name string
		hit  func(errorfs.Op) bool
		err  error
	}{
		{"write the log", on(errorfs.OpFileWrite, ".log"), syscall.EIO},
		{"write the log, disk full", on(errorfs.OpFileWrite, ".log"), syscall.ENOSPC},
		{"sync the log", onSync(".log"), syscall.EIO},
		{"create a log", on(errorfs.OpCreate, ".log"), syscall.EMFILE},
		{"reuse a log", on(errorfs.OpReuseForWrite, ".log"), syscall.EIO},
		{"create a table", on(errorfs.OpCreate, ".sst"), syscall.ENOSPC},
		{"write a table", on(errorfs.OpFileWrite, ".sst"), syscall.ENOSPC},
		{"sync a table", onSync(".sst"), syscall.EIO},
		{"open a table", on(errorfs.OpOpen, ".sst"), syscall.EMFILE},
		{"read a table", on(errorfs.OpFileReadAt, ".sst"), syscall.ESTALE},
		{"remove a table", on(errorfs.OpRemove, ".sst"), syscall.EIO},
		{"write the manifest", on(errorfs.OpFileWrite, "MANIFEST"), syscall.ENOSPC},
		{"sync the manifest", onSync("MANIFEST"), syscall.EIO},
		{"sync the directory", onSync("data/db"), syscall.EIO},
		{"anything that writes", func(op errorfs.Op) bool { return op.Kind.ReadOrWrite() == errorfs.OpIsWrite }, syscall.EROFS},
	} {
		t.Run(tc.name, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			f := &fault{hit: tc.hit, err: tc.err}
			opts := small(f.wrap(mem))
			w := newOracle()
			require.NoError(t, w.work(opts, rand.New(rand.NewPCG(1, 1)), 100))
			failures := make(chan error, 10)
			opts.OnFail = func(err error) { failures <- err }
			f.on.Store(false)
			failed := false
			for seed := range uint64(50) {
				opts := opts
				opened, err := Open(opts)
				require.NoError(t, err)
				f.on.Store(true)
				err = w.workOn(opened, rand.New(rand.NewPCG(2, seed)), 100)
				f.on.Store(false)
				if err != nil {
					failed = true
					require.ErrorIs(t, err, ErrFailed)
					require.ErrorIs(t, err, tc.err)
					require.ErrorIs(t, opened.Failed(), tc.err)
					break
				}
			}
			require.True(t, failed, "the fault was hit %d times", f.hits.Load())
			require.LessOrEqual(t, len(failures), 1)
			if len(failures) == 1 {
				require.ErrorIs(t, <-failures, tc.err)
			}
			require.NoError(t, w.check(mem.CrashClone(vfs.CrashCloneCfg{}), w.snapshot()))
			require.NoError(t, w.check(mem, w.snapshot()))
		})
	}
}

// TestFailedStore checks what each method does after a failure.
func TestFailedStore(t *testing.T) {
	f := &fault{hit: onSync(".log"), err: syscall.EIO}
	opts := small(f.wrap(vfs.NewMem()))
	failures := make(chan error, 10)
	opts.OnFail = func(err error) { failures <- err }
	s := mustOpen(t, opts)
	put(t, s, "a", cellOf(1, 0))
	require.NoError(t, s.Failed())
	before := s.changes.current()

	f.on.Store(true)
	write := register.Write{Seq: 2, Key: "a", Cell: cellOf(2, 0)}
	err := commit(t, s, 1, write, register.Write{Seq: 3, Mark: &register.Mark{HighWater: 7}})
	require.ErrorIs(t, err, syscall.EIO)
	require.ErrorIs(t, err, ErrFailed)
	require.ErrorContains(t, err, "sync data/db/")
	require.Equal(t, err, wait(t, failures))
	require.Equal(t, err, s.Failed())

	f.on.Store(false) // the store stays failed even if the disk recovers
	require.ErrorIs(t, commit(t, s, 1, write), ErrFailed)
	got := make(chan error, 1)
	s.Barrier(func(err error) { got <- err })
	require.ErrorIs(t, wait(t, got), ErrFailed)
	_, _, err = s.Load("a")
	require.ErrorIs(t, err, ErrFailed)
	_, err = s.Scan(context.Background(), ScanOptions{})
	require.ErrorIs(t, err, ErrFailed)
	_, err = s.Stats()
	require.ErrorIs(t, err, ErrFailed)
	require.ErrorIs(t, s.Install(configuration(1, 1)), ErrFailed)
	_, ok := s.Configuration()
	require.False(t, ok)
	require.Zero(t, s.Mark(1))
	require.Equal(t, before, s.changes.current())
	require.ErrorIs(t, s.Close(), ErrFailed)
	require.Empty(t, failures)
}

// TestFailingOpen fails the n-th operation of a first start and of a restart, for every n. Open must report
// the error, and the next Open, on a healthy disk, must find everything.
func TestFailingOpen(t *testing.T) {
	step := 1
	if testing.Short() {
		step = 7
	}
	for _, err := range []error{syscall.EIO, syscall.ENOSPC} {
		for _, first := range []bool{true, false} {
			t.Run(fmt.Sprintf("%v, first %v", err, first), func(t *testing.T) {
				refused, hit := 0, true
				used, w, rng := vfs.NewCrashableMem(), newOracle(), rand.New(rand.NewPCG(3, 3))
				if !first {
					require.NoError(t, w.work(small(used), rng, 40))
				}
				for n := int64(1); hit; n += int64(step) {
					mem := used.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
					var ops atomic.Int64
					f := &fault{err: err, hit: func(errorfs.Op) bool { return ops.Add(1) == n }}
					f.on.Store(true)
					opts := small(f.wrap(mem))
					s, openErr := Open(opts)
					hit = f.hits.Load() > 0
					if openErr != nil {
						refused++
						require.ErrorIs(t, openErr, err)
						require.ErrorContains(t, openErr, "data directory data")
					} else {
						failed := s.Failed()
						if closed := s.Close(); failed != nil || closed != nil {
							require.ErrorIs(t, errors.Join(failed, closed), err)
						}
					}
					require.NoError(t, w.check(mem.CrashClone(vfs.CrashCloneCfg{}), w.snapshot()), "operation %d", n)
					require.NoError(t, w.check(mem, w.snapshot()), "operation %d", n)
				}
				require.Greater(t, refused, 25/step)
			})
		}
	}
}

// unclosable is a file whose last pages are lost when it is closed.
type unclosable struct{ vfs.File }

func (unclosable) Close() error { return syscall.EIO }

func TestCloseErrorFreezes(t *testing.T) {
	d := newDisk(newVolume(newDirectory(vfs.NewMem(), "")))
	f := &diskFile{File: unclosable{}, d: d, name: "x.log"}
	require.NoError(t, f.Close())
	require.ErrorIs(t, d.err(), syscall.EIO)
	require.ErrorContains(t, d.err(), "close x.log")
}

// TestFrozenDisk tests the disk on its own. After a failure, it passes nothing on, all modifications appear
// to succeed, and their results cannot be read.
func TestFrozenDisk(t *testing.T) {
	mem := vfs.NewMem()
	var ops atomic.Int64
	d := newDisk(newVolume(newDirectory(errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error { ops.Add(1); return nil })), "")))
	close(d.closed) // no pauses
	f, err := d.Create("a", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	first := errors.New("first")
	d.fail(first)
	d.fail(errors.New("second"))
	require.ErrorIs(t, d.err(), first)
	<-d.failed
	before := ops.Load()
	n, err := f.Write([]byte("lost"))
	require.NoError(t, err)
	require.Equal(t, 4, n)
	require.NoError(t, errors.Join(f.Sync(), f.SyncData(), f.Preallocate(0, 10)))
	_, err = f.SyncTo(4)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("lost"), 0)
	require.NoError(t, err)
	require.NoError(t, errors.Join(d.Rename("a", "b"), d.Link("a", "c"), d.Remove("a"), d.RemoveAll("a"), d.MkdirAll("d", 0o700)))
	for _, open := range []func() (vfs.File, error){
		func() (vfs.File, error) { return d.Create("new", vfs.WriteCategoryUnspecified) },
		func() (vfs.File, error) { return d.OpenReadWrite("new", vfs.WriteCategoryUnspecified) },
		func() (vfs.File, error) { return d.ReuseForWrite("a", "new", vfs.WriteCategoryUnspecified) },
		func() (vfs.File, error) { return d.OpenDir("new") },
	} {
		v, err := open()
		require.NoError(t, err)
		n, err := v.Write([]byte("lost"))
		require.NoError(t, err)
		require.Equal(t, 4, n)
		_, err = v.ReadAt(make([]byte, 4), 0)
		require.ErrorIs(t, err, errFrozen)
		stat, err := v.Stat()
		require.NoError(t, err)
		require.Zero(t, stat.Size())
		require.NoError(t, errors.Join(v.Sync(), v.SyncData(), v.Close()))
	}
	require.Equal(t, before, ops.Load())
	info, err := mem.Stat("a")
	require.NoError(t, err)
	require.Zero(t, info.Size())
	require.NoError(t, f.Close())
}

// The store's errors end up in status, which callers see who may read no key.
func TestErrorsNameNoKey(t *testing.T) {
	const key = "secret/name"
	for name, read := range map[string]func(s *Store) error{
		"load": func(s *Store) error {
			_, _, err := s.Load(key)
			return err
		},
		"scan": func(s *Store) error {
			_, err := s.Scan(t.Context(), ScanOptions{Prefix: key})
			return err
		},
		"skim": func(s *Store) error {
			_, err := s.Skim(t.Context(), SkimOptions{Prefix: key}, func(*Row) error { return nil })
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := mustOpen(t, small(vfs.NewMem()))
			require.NoError(t, s.db.Set(appendCellKey(nil, key), []byte("not a cell"), nil))
			err := read(s)
			require.ErrorIs(t, err, ErrFailed)
			require.NotContains(t, err.Error(), key)
			require.NotContains(t, s.Failed().Error(), key)
			require.ErrorIs(t, s.Close(), ErrFailed)
		})
	}
}
