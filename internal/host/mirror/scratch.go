package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxFlushBytes bounds what is written to the scratch files at a time.
const maxFlushBytes = 16 << 20

// A scratch holds the entries that do not fit in memory. It is never synced and never reopened.
type scratch struct {
	fs *scratchFS
	// flushBytes is the size of a batch.
	flushBytes int
	// healthy is canceled with the first error of the disk.
	healthy context.Context
	fail    context.CancelCauseFunc
	// released is the set of snapshots that have yet to be closed.
	released sync.Map

	// mu keeps db open during a read. db is nil after close.
	mu sync.RWMutex
	db *pebble.DB
}

// openScratch creates a scratch in dir that uses about the given memory.
func openScratch(dir string, memory int, log hclog.Logger) (*scratch, error) {
	s := &scratch{fs: newScratchFS(dir), flushBytes: min(memory/8, maxFlushBytes)}
	s.healthy, s.fail = context.WithCancelCause(context.Background())
	opts := &pebble.Options{
		FS: s.fs, DisableWAL: true, CacheSize: int64(memory), MemTableSize: uint64(2 * s.flushBytes),
		// A stalled write could not be interrupted if the disk is full. store paces itself instead.
		MemTableStopWritesThreshold: 1 << 10, L0StopWritesThreshold: 1 << 20,
		MaxManifestFileSize: 1 << 20,
		Logger:              scratchLogger{log, s.fail},
		EventListener: &pebble.EventListener{
			BackgroundError: s.fail,
			DataCorruption:  func(info pebble.DataCorruptionInfo) { s.fail(info.Details) },
		},
	}
	opts.TargetFileSizes[0], opts.FlushSplitBytes = maxFlushBytes, maxFlushBytes // Each table keeps a file open.
	for i := range opts.Levels {
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	var err error
	s.db, err = pebble.Open("", opts)
	return s, err
}

// store writes what v holds in memory, and returns a snapshot with all entries of v. The base of v must be the
// previous result.
func (s *scratch) store(ctx context.Context, v *View) (*snapshot, error) {
	var err error
	batch := s.db.NewBatch()
	v.tree.Ascend(func(c Change) bool {
		if c.record == nil {
			err = batch.Delete([]byte(c.key), nil)
		} else {
			err = batch.Set([]byte(c.key), c.record, nil)
		}
		if err == nil && batch.Len() >= s.flushBytes {
			err, batch = s.flush(ctx, batch), s.db.NewBatch()
		}
		return err == nil
	})
	if err == nil {
		err = s.flush(ctx, batch)
	}
	if err != nil {
		return nil, s.failure(err)
	}
	snap := &snapshot{s, s.db.NewSnapshot()}
	runtime.AddCleanup(snap, s.release, snap.at)
	return snap, nil
}

// flush commits a batch and waits until it has left the memory.
func (s *scratch) flush(ctx context.Context, batch *pebble.Batch) error {
	if err := batch.Commit(pebble.NoSync); err != nil {
		return err
	}
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return nil
	case <-s.healthy.Done():
		return context.Cause(s.healthy)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// failure marks the scratch as failed, and returns the error to report.
func (s *scratch) failure(err error) error {
	s.fail(err)
	return backend.Errorf(backend.Internal, "", "the mirror's scratch files in %s have failed; free some space, choose another mirror_dir, or raise mirror_memory: %w", s.fs.dir, context.Cause(s.healthy))
}

// release gives up a snapshot that no view refers to. The next call of collect closes it.
func (s *scratch) release(at *pebble.Snapshot) { s.released.Store(at, nil) }

// collect closes the released snapshots, which lets Pebble drop the versions that only they could see.
func (s *scratch) collect() {
	for at := range s.released.Range {
		s.released.Delete(at)
		_ = at.(*pebble.Snapshot).Close() // It never fails.
	}
}

// close deletes the files. The views that use them fail from then on.
func (s *scratch) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.db.Close() // It reports the snapshots that views still hold.
	s.db = nil
	s.fs.close()
}

// A snapshot is the state of a scratch at one time.
type snapshot struct {
	s  *scratch
	at *pebble.Snapshot
}

// read calls f unless the scratch is closed.
func (b *snapshot) read(f func() error) error {
	defer runtime.KeepAlive(b)
	b.s.mu.RLock()
	defer b.s.mu.RUnlock()
	if b.s.db == nil {
		return b.s.failure(pebble.ErrClosed)
	}
	if err := f(); err != nil && !errors.Is(err, pebble.ErrNotFound) {
		return b.s.failure(err)
	}
	return nil
}

func (b *snapshot) find(key string) (Change, error) {
	c := Change{key: key}
	err := b.read(func() error {
		record, closer, err := b.at.Get([]byte(key))
		if err != nil {
			return err
		}
		c.record = bytes.Clone(record)
		return closer.Close()
	})
	return c, err
}

// scan calls use with a function that returns the keys in [from, to) one by one. Each record is valid until the
// next call. A nil snapshot is empty.
func (b *snapshot) scan(from, to string, use func(next func() (Change, bool))) error {
	if b == nil || from >= to {
		use(func() (Change, bool) { return Change{}, false })
		return nil
	}
	return b.read(func() error {
		bounds := &pebble.IterOptions{UpperBound: []byte(to)}
		if from != "" { // With the race detector, Pebble panics if it seeks an empty key.
			bounds.LowerBound = []byte(from)
		}
		it, err := b.at.NewIter(bounds)
		if err != nil {
			return err
		}
		step := (*pebble.Iterator).First
		use(func() (Change, bool) {
			if !step(it) {
				return Change{}, false
			}
			step = (*pebble.Iterator).Next
			return Change{string(it.Key()), it.Value()}, true
		})
		return it.Close()
	})
}

// scratchLogger keeps Pebble from ending the host's process.
type scratchLogger struct {
	log  hclog.Logger
	fail func(error)
}

func (l scratchLogger) Infof(format string, args ...any)  { l.log.Trace(fmt.Sprintf(format, args...)) }
func (l scratchLogger) Errorf(format string, args ...any) { l.log.Debug(fmt.Sprintf(format, args...)) }
func (l scratchLogger) Fatalf(format string, args ...any) { l.fail(fmt.Errorf(format, args...)) }
