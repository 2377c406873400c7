package store

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/memfs"
)

var (
	// ErrClosed means that the store is closed.
	ErrClosed = errors.New("the store is closed")
	// ErrFailed is wrapped, along with the cause, in every error from a store whose disk has failed.
	ErrFailed = errors.New("the store has failed and accepts no writes until it is restarted")
	// ErrDamaged is wrapped in the error of a store that has lost data and cannot repair itself.
	ErrDamaged = errors.New("corrupt data")
	// ErrInUse means that another process has the data directory open.
	ErrInUse = errors.New("already in use")
	// ErrRefused means that MarkStale was called on the data directory.
	ErrRefused = errors.New("rejected as stale at the member's last start: it was restored from a backup or copied, " +
		"and lacks promises that the member made since. Unless the member is running elsewhere with the newer directory, empty this one and start again: the member rejoins as a new member and copies all its keys. " +
		"If the disks of all members were restored, see the setting restored_disks instead")

	errNoIdentity = errors.New("the database holds no identity")
)

// Identity identifies a member. It is created at the first start.
type Identity struct {
	// Node is 32 random bytes, generated once. ring.NodeID derives the node ID from them.
	Node []byte
	// Boot is the number of times the directory was opened, this time included.
	// It is durable before Open returns.
	Boot uint64
	// Format is the format that the data directory had when it was opened.
	Format int
}

// Store is an open data directory. It is safe for concurrent use.
type Store struct {
	opts     Options
	log      hclog.Logger
	disk     *disk
	dir      *directory
	volume   *volume
	identity Identity

	// dbMu is held for reading while db is in use, and for writing to close it.
	dbMu sync.RWMutex
	db   *pebble.DB // nil once closed
	// applying serializes writes to the WAL, which checkWAL relies on.
	applying sync.Mutex
	// swapping is held for writing while Repair swaps tables, and guards swaps, which counts that; see newIter.
	swapping sync.RWMutex
	swaps    uint64

	commits   commitQueue
	receipt   receipt
	peers     peerTable
	marks     marks
	chain     chain
	fences    fenceTable
	fenced    fencedIndex
	heads     headTable
	changes   changeLog
	cache     cellCache
	metrics   metricsBuffer
	compactor compactor
	counted   keyCounter
	damage    damageList
	repairer  repairer
	scheduler *scheduler
	pausedBy  atomic.Pointer[failedCompaction]
	scrubber  scrubber
	expiring  recentChanges // backs ExpiringChanges
	unflushed atomic.Uint64 // cells and fenced index rows written since the last flush began

	rejoin    RejoinState // as of the first start since the member was last admitted
	departing atomic.Bool

	// cutsMu guards cuts. Acquire it after dbMu, never before.
	cutsMu sync.Mutex
	cuts   map[*Cut]bool // the open cuts

	// running is canceled when the store is closed or fails, which stops all background work.
	running context.Context
	stop    context.CancelFunc

	closing sync.Once
	closed  chan struct{} // stops reportFailure
	wg      sync.WaitGroup
}

// Open opens the data directory, creating it if necessary, and increments the boot count. Its errors
// describe the problem and the remedy. It returns ErrInUse if another process has the directory open. Open
// does not modify a directory that is not a data directory or has an unsupported format.
func Open(opts Options) (*Store, error) {
	s, err := open(opts)
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	return s, nil
}

func open(opts Options) (*Store, error) {
	if err := opts.complete(); err != nil {
		return nil, err
	}
	dir, err := openDirectory(opts.FS, opts.Dir, opts.Shards)
	if err != nil {
		return nil, err
	}
	if dir.format.State == stateRefused && opts.Restored == "" {
		return nil, errors.Join(fmt.Errorf("data directory %s: %w", dir.path, ErrRefused), dir.close())
	}
	v := newVolume(dir)
	if opts.Memory {
		v.atOpen.Total = min(v.atOpen.Total, memoryScale)
	}
	if v.known() {
		v.reserve.load()
	}
	opts.scaleToDisk(v.atOpen)
	s := &Store{opts: opts, log: opts.Logger, disk: newDisk(v), dir: dir, volume: v, closed: make(chan struct{})}
	s.compactor.init(s)
	s.metrics.sink = opts.Metrics
	s.commits.init()
	s.cache.init()
	s.damage.init(s)
	s.repairer.store = s
	s.receipt.store, s.peers.store, s.fenced.store, s.heads.store, s.changes.store = s, s, s, s, s
	s.scheduler = newScheduler()
	s.scrubber = scrubber{store: s, requested: make(chan struct{}, 1)}
	if err := s.openDatabase(); err != nil {
		return nil, errors.Join(err, dir.close())
	}
	if err := dir.markReady(); err != nil {
		return nil, errors.Join(err, s.closeDatabase(), dir.close())
	}
	s.expiring.init(s.identity.Boot)
	s.compactor.resizeReserve()
	s.compactor.checkExhaustion()
	s.running, s.stop = context.WithCancel(context.Background())
	s.peers.startSaving()
	s.wg.Add(7)
	go s.heads.buildInBackground()
	go s.damage.watchDamage()
	go s.scrubber.scrubInBackground(s.identity.Boot == firstBoot)
	go s.fenced.countInBackground(s.running)
	go s.compactor.compactInBackground()
	go s.commitLoop()
	go s.reportFailure()
	return s, nil
}

// openDatabase opens Pebble and loads the state that is not read on demand.
func (s *Store) openDatabase() error {
	defer s.disk.bePatient()()
	ready := s.dir.format.State != stateNew
	// Pebble charges memtables to the cache: the active one, and the one that is being flushed or kept for
	// reuse.
	cache := pebble.NewCache(s.opts.CacheBytes + 2*int64(s.opts.memTable))
	defer cache.Unref() // the database holds its own reference
	var err error
	if ready {
		if err = s.checkWAL(); err == nil {
			err = s.inspectDatabase(cache)
		}
		if err == nil {
			err = s.removeLeftovers(cache)
		}
		if err == nil {
			err = s.upgradeDirectory()
		}
	} else {
		err = s.createDatabase(cache)
	}
	if err == nil {
		opts := s.pebbleOptions(cache, true)
		opts.Experimental.CompactionScheduler = s.scheduler
		s.db, err = pebble.Open(s.dir.join(databaseName), opts)
	}
	if err == nil {
		s.scheduler.resume()
		err = s.load(ready)
	}
	if err == nil {
		err = s.receipt.open()
	}
	if failed := s.disk.err(); failed != nil {
		err = failed // the root cause; Pebble continued on a frozen disk
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrRefused):
		err = fmt.Errorf("data directory %s: %w", s.dir.path, err)
	case errors.Is(err, errNoIdentity), ready && errors.Is(err, pebble.ErrDBDoesNotExist):
		err = s.dir.missingDatabaseError()
	case pebble.IsCorruptionError(err), errors.Is(err, ErrDamaged):
		err = s.dir.damagedError(err)
	default:
		err = s.dir.explain("open its database", err)
	}
	return errors.Join(err, s.closeDatabase())
}

// inspectDatabase opens the database without changing it, and checks that the member may use it.
func (s *Store) inspectDatabase(cache *pebble.Cache) (err error) {
	opts := s.pebbleOptions(cache, true)
	opts.ReadOnly = true
	if s.db, err = pebble.Open(s.dir.join(databaseName), opts); err != nil {
		if errors.As(err, new(syscall.Errno)) && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return fmt.Errorf("%w: a file of the database is missing, truncated or altered: %w", ErrDamaged, err)
	}
	defer func() { err, s.db = errors.Join(err, s.db.Close()), nil }()
	if err := s.loadIdentity(true); err != nil {
		return err
	}
	if restored, err := s.peers.newlyRestored(); err != nil {
		return err
	} else if s.dir.format.State == stateRefused && !restored {
		return ErrRefused
	}
	if err := s.receipt.loadLastBatch(); err != nil {
		return err
	}
	return s.receipt.check()
}

// createDatabase creates an empty database and closes it without writing anything. Pebble creates its first
// WAL before it upgrades to the newest format, so that WAL records no synced offsets, and corruption in it
// would be mistaken for its end.
//
// Pebble creates world-readable files, so only the owner gets access to their directory. The data directory
// itself may have been created by someone else, with a different mode.
func (s *Store) createDatabase(cache *pebble.Cache) error {
	path := s.dir.join(databaseName)
	err := errors.Join(s.disk.MkdirAll(path, databaseMode), s.disk.err())
	if err != nil {
		return err
	}
	db, err := pebble.Open(path, s.pebbleOptions(cache, false))
	if err == nil {
		err = db.Close()
	}
	return errors.Join(err, s.disk.err()) // the next pebble.Open must not run on a frozen disk
}

// databaseMode restricts the database directory to its owner.
const databaseMode = 0o700

// closeDatabase closes Pebble if it is open. The database must no longer be in use.
func (s *Store) closeDatabase() error {
	close(s.disk.closed)
	if s.receipt.file != nil {
		_ = s.receipt.file.Close() // the disk records an error
	}
	if s.db == nil {
		return nil
	}
	err := s.db.Close()
	s.db = nil
	if s.disk.frozen() {
		return nil // Pebble's errors about a frozen disk are irrelevant
	}
	return err
}

// load reads the identity, marks, fences, configurations, indexes and change log, and increments the boot count.
func (s *Store) load(ready bool) error {
	if err := s.loadIdentity(ready); err != nil {
		return err
	}
	if err := s.loadMarks(); err != nil {
		return err
	}
	if err := s.loadFences(); err != nil {
		return err
	}
	if err := s.loadChain(); err != nil {
		return err
	}
	if err := s.loadDeparting(); err != nil {
		return err
	}
	if err := s.upgradeIndexes(ready); err != nil {
		return err
	}
	if err := s.fenced.load(); err != nil {
		return err
	}
	s.identity.Boot++
	b := s.db.NewBatch()
	err := errors.Join(b.Set(identityKey, encodeIdentity(s.identity), nil), b.Set(indexKey, encodeIndex(s.identity.Boot), nil),
		s.recordRejoin(b), s.peers.load(b), s.changes.load(b), s.heads.load(b))
	if err != nil {
		return errors.Join(err, b.Close())
	}
	return s.apply(b)
}

func (s *Store) loadIdentity(ready bool) error {
	b, closer, err := s.db.Get(identityKey)
	switch {
	case errors.Is(err, pebble.ErrNotFound) && ready:
		return errNoIdentity
	case errors.Is(err, pebble.ErrNotFound):
		s.identity = Identity{Node: make([]byte, nodeBytes)}
		rand.Read(s.identity.Node) // never fails
		return nil
	case err != nil:
		return fmt.Errorf("read the identity: %w", err)
	}
	if s.identity, err = decodeIdentity(b); err != nil {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return errors.Join(err, closer.Close())
}

// apply makes a batch durable. Any error fails the store.
func (s *Store) apply(b *pebble.Batch) error { return s.applyCounting(b, false) }

// applyCounting is apply for a batch that may count toward Progress.
func (s *Store) applyCounting(b *pebble.Batch, counts bool) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	counted := s.receipt.counted.Load()
	if counts {
		counted++
	}
	err := errors.Join(s.receipt.numberBatch(b, counted), s.peers.addTo(b))
	if err == nil {
		err = s.db.Apply(b, &pebble.WriteOptions{Sync: barrier.Holds(barrier.Sync)})
	}
	if err != nil {
		s.disk.fail(fmt.Errorf("commit: %w", err))
	}
	s.receipt.batch++
	s.receipt.write() // a frozen disk discards it
	if err := s.disk.err(); err != nil {
		return err // even if Apply succeeded: a frozen disk accepts everything
	}
	s.receipt.counted.Store(counted)
	return b.Close()
}

// Identity returns the member's identity. The caller owns the returned bytes.
func (s *Store) Identity() Identity {
	id := s.identity
	id.Node, id.Format = bytes.Clone(id.Node), s.dir.format.Format
	return id
}

// Shards returns the number of shards, which is fixed when the data directory is created.
func (s *Store) Shards() int { return s.dir.format.Shards }

// Shard returns the shard of a key: its 64-bit FNV-1a hash, with the halves XORed, modulo Shards. This
// function is part of the data directory's format.
func (s *Store) Shard(key string) int { return ShardOf(key, s.dir.format.Shards) }

// ShardOf returns the shard of a key among a number of shards.
func ShardOf(key string, shards int) int {
	h := uint64(14695981039346656037)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	return int((h ^ h>>32) % uint64(shards))
}

// Mark returns the durable mark of a shard, or zero if none was written.
func (s *Store) Mark(shard int) register.Mark { return s.marks.get(shard) }

// Configuration returns the newest installed configuration. The caller must not modify it.
func (s *Store) Configuration() (*ring.Configuration, bool) { return s.chain.newest() }

// Failed returns why the store has failed, or nil.
func (s *Store) Failed() error { return s.disk.err() }

// MarkStale durably marks the data directory as stale, so that Open returns ErrRefused until the directory is
// emptied, by Discard or otherwise. The store stays open.
func (s *Store) MarkStale() error {
	if err := s.dir.markRefused(); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	return nil
}

// reportFailure waits for the store to fail, then stops background work and calls OnFail.
func (s *Store) reportFailure() {
	defer s.wg.Done()
	select {
	case <-s.disk.failed:
	case <-s.closed:
		return
	}
	s.stop()
	s.metrics.count("failures")
	if s.opts.OnFail != nil {
		s.opts.OnFail(s.disk.err())
	}
}

// acquire lets the caller use db until it calls release. It returns an error if the store is closed or has
// failed.
func (s *Store) acquire() error {
	s.dbMu.RLock()
	err := s.disk.err()
	if err == nil && s.db == nil {
		err = ErrClosed
	}
	if err != nil {
		s.dbMu.RUnlock()
	}
	return err
}

func (s *Store) release() { s.dbMu.RUnlock() }

// Close commits and acknowledges all queued writes, waits for running reads and for OnFail, flushes the WAL
// into tables, and unlocks the directory. If the store has failed, Close returns the cause. Later calls
// return nil.
func (s *Store) Close() error {
	var err error
	s.closing.Do(func() {
		if err = s.close(); err != nil {
			err = fmt.Errorf("store: close: %w", err)
		}
	})
	return err
}

func (s *Store) close() error {
	s.peers.stopSaving()
	s.commits.close()
	close(s.closed)
	s.stop()
	s.wg.Wait()
	s.metrics.report()
	s.dbMu.Lock() // waits for the last read
	defer s.dbMu.Unlock()
	s.cache.release()
	memory, inMemory := s.opts.FS.(*memfs.FS)
	if inMemory {
		defer memory.RemoveAll(s.dir.path) // The garbage collector does not see the files.
	}
	s.cutsMu.Lock()
	for c := range s.cuts {
		c.close()
	}
	s.cutsMu.Unlock()
	if err := s.flushWAL(); err != nil {
		s.log.Warn("could not flush the write-ahead log at shutdown; no data is lost, it remains in the log", "error", err)
		return errors.Join(s.closeDatabase(), s.dir.close())
	}
	return errors.Join(s.closeDatabase(), s.disk.err(), s.dir.close())
}

// flushWAL moves the contents of the WAL into a table, whose checksums reveal any corruption. In the last
// writes of a WAL, corruption looks like a torn write. The flush is skipped
// if Pebble is stalling writes, because it would have to wait for the backlog, and shutdown has a deadline.
func (s *Store) flushWAL() error {
	if s.opts.Memory || s.disk.frozen() {
		return nil
	}
	if err := errors.Join(s.receipt.file.Sync(), s.disk.err()); err != nil {
		return err
	}
	m := s.db.Metrics()
	if m.MemTable.Size >= memTables*s.opts.memTable {
		return nil
	}
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
	case <-s.disk.failed: // Pebble may then retry forever
	}
	return s.disk.err()
}
