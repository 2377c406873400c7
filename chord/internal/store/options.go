package store

import (
	"fmt"
	"math"

	metrics "github.com/armon/go-metrics"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/internal/base/freememory"
	"github.com/chord-plugin/chord-plugin/internal/base/memfs"
	"github.com/chord-plugin/chord-plugin/internal/base/openfiles"
)

// The defaults and limits of Options.
const (
	// DefaultShards is the number of shards of a new data directory.
	DefaultShards = 16
	// MaxShards bounds the shards of a data directory.
	MaxShards = 1024
	// DefaultMaxBatchBytes stays within half a memtable. Pebble handles larger batches separately.
	DefaultMaxBatchBytes = 8 << 20
	// DefaultMaxQueueBytes holds eight of the largest values.
	DefaultMaxQueueBytes = 64 << 20
	// DefaultCacheBytes is the size of the block cache.
	DefaultCacheBytes = 64 << 20
	// memoryCacheBytes is that size for a store in memory, where a miss costs only a decompression.
	memoryCacheBytes = 16 << 20
)

// memTableBytes is the size of a memtable, and memTables is how many may be full before writes stall. Each
// memtable is also stored in full in the WAL, and Pebble keeps one more log file than that for recycling. A
// data directory takes that much disk space even if it holds little data.
const memTableBytes, memTables = 16 << 20, 3

// tableBytes is the table size in L0, which doubles with each further level. baseLevelBytes is the size of
// the level below L0. Both are Pebble's defaults.
const tableBytes, baseLevelBytes = 2 << 20, 64 << 20

// memoryManifestBytes is the size at which a store in memory starts a new manifest. Pebble's default is 128 MiB.
const memoryManifestBytes = 1 << 20

// stopWritesL0 is the number of L0 sublevels at which writes stall until a compaction completes; see
// awaitCompactions.
const stopWritesL0 = 24

// Options configures a Store. A field's zero value selects its default.
type Options struct {
	// Dir is the data directory. It is created if it does not exist.
	Dir string
	// Memory runs the store on an in-memory file system. Dir is then only a name and may be empty. All data
	// is lost on Close.
	Memory bool
	// FreeMemory replaces the measurement that gives a store in memory its free space.
	FreeMemory func() (free uint64, known bool)
	// FS replaces the file system, for tests.
	FS vfs.FS
	// Shards is the number of shards for a new data directory, from 1 to MaxShards. An existing directory
	// keeps the number it was created with; see Store.Shards.
	Shards int
	// Restored names a restore of all members' disks. If it is not empty, and not the last name that the
	// directory was opened with, the store forgets its Peers and undoes MarkStale.
	Restored string
	// Logger receives warnings, and Pebble's own output at debug level.
	Logger hclog.Logger
	// Metrics may be nil. Metric names start with "store". Batch metrics are delayed by up to half a
	// second.
	Metrics *metrics.Metrics
	// MaxBatchBytes bounds the data covered by one sync. A larger Commit gets its own batch. The limit is
	// scaled down on disks smaller than 2 GiB.
	MaxBatchBytes int
	// MaxQueueBytes is the amount of unsynced data above which the store is Overloaded.
	MaxQueueBytes int
	// CacheBytes is the size of the block cache. It does not include the memtables, normally at most two of
	// 16 MiB each. Both are allocated only as needed.
	CacheBytes int64
	// OnFail, if not nil, is called once with the reason when the store fails. It runs on a goroutine that
	// Close waits for, so it must not call Close.
	OnFail func(error)

	memTable uint64                // tests use a small one
	logBytes uint64                // size of the change log; tests use a small one
	tune     func(*pebble.Options) // tests change Pebble's options with it
}

// complete fills in the defaults and validates the options.
func (o *Options) complete() error {
	set := func(v *int, def int) {
		if *v == 0 {
			*v = def
		}
	}
	set(&o.Shards, DefaultShards)
	set(&o.MaxBatchBytes, DefaultMaxBatchBytes)
	set(&o.MaxQueueBytes, DefaultMaxQueueBytes)
	if o.CacheBytes == 0 {
		o.CacheBytes = DefaultCacheBytes
		if o.Memory {
			o.CacheBytes = memoryCacheBytes
		}
	}
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	if o.FreeMemory == nil {
		o.FreeMemory = freememory.Measure
	}
	if o.FS == nil {
		o.FS = vfs.Default
		if o.Memory {
			o.FS = memfs.New(o.FreeMemory)
		}
	}
	if o.Dir == "" && o.Memory {
		o.Dir = "memory"
	}
	switch {
	case o.Dir == "":
		return fmt.Errorf("no data directory specified")
	case o.Shards < 1 || o.Shards > MaxShards:
		return fmt.Errorf("shards is %d, must be 1 to %d", o.Shards, MaxShards)
	case o.MaxBatchBytes < 1 || o.MaxQueueBytes < 1 || o.CacheBytes < 1:
		return fmt.Errorf("batch, queue and cache sizes are %d, %d and %d bytes; each must be positive", o.MaxBatchBytes, o.MaxQueueBytes, o.CacheBytes)
	}
	return nil
}

// scaleToDisk sets the sizes that depend on the size of the disk.
func (o *Options) scaleToDisk(disk Space) {
	if o.memTable == 0 {
		o.memTable = disk.scale(memTableBytes)
	}
	switch {
	case o.logBytes != 0:
	case o.Memory:
		o.logBytes = memoryLogBytes
	default:
		o.logBytes = disk.scale(logBytes)
	}
	o.MaxBatchBytes = max(1, int(disk.scale(uint64(o.MaxBatchBytes))))
}

// pebbleOptions tunes Pebble for a small server that writes one batch at a time and does point lookups,
// many of them for keys that do not exist.
func (s *Store) pebbleOptions(cache *pebble.Cache, exists bool) *pebble.Options {
	o := &pebble.Options{
		FS:                          s.disk,
		Cache:                       cache,
		ErrorIfNotExists:            exists,
		FormatMajorVersion:          pebble.FormatTableFormatV6,
		MemTableSize:                s.opts.memTable,
		MemTableStopWritesThreshold: memTables,
		L0StopWritesThreshold:       math.MaxInt32, // see awaitCompactions
		MaxOpenFiles:                openfiles.Tables(openfiles.Limit()),
		CompactionConcurrencyRange:  s.compactionConcurrency,
		LBaseMaxBytes:               int64(s.volume.atOpen.scale(baseLevelBytes)),
		Logger:                      pebbleLogger{log: s.log, disk: s.disk},
		EventListener: &pebble.EventListener{
			BackgroundError: s.onBackgroundError,
			CompactionEnd:   s.onCompactionEnd,
			DataCorruption:  func(info pebble.DataCorruptionInfo) { s.damage.suspect(&info) },
			WriteStallBegin: func(info pebble.WriteStallBeginInfo) { s.reportStall(info.Reason) },
			FlushBegin:      func(pebble.FlushInfo) { s.unflushed.Store(0) },
		},
	}
	if s.opts.Memory {
		o.MaxManifestFileSize = memoryManifestBytes
	}
	o.TargetFileSizes[0] = int64(s.volume.atOpen.scale(tableBytes))
	o.Experimental.SpanPolicyFunc = s.tableSpan
	o.Experimental.ReadSamplingMultiplier = -1          // no read-triggered compactions
	o.Experimental.CompactionScheduler = newScheduler() // paused; only the database that serves gets s.scheduler
	for i := range o.Levels {
		// Listing, anti-entropy and copying read sequentially. Twice Pebble's default block size cuts their
		// time per key by a third, and does not slow down point lookups.
		o.Levels[i].BlockSize = 8 << 10
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // the last level too: most misses go there
		// Give each large value its own block, so that reading a small cell next to it does not read the
		// value too. For that, the threshold of 1% must be below the size of any cell.
		o.Levels[i].BlockSizeThreshold = 1
	}
	if s.opts.tune != nil {
		s.opts.tune(o)
	}
	return o
}

// compactionConcurrency allows a second compaction unless the two would compete for space.
func (s *Store) compactionConcurrency() (lower, upper int) {
	if s.Space().low() {
		return 1, 1
	}
	return 1, 2
}

// pebbleLogger forwards Pebble's log output to hclog. A fatal message fails the store, and is reported as
// the cause.
type pebbleLogger struct {
	log  hclog.Logger
	disk *disk
}

func (l pebbleLogger) Infof(format string, args ...any) {
	if l.log.IsDebug() {
		l.log.Debug("pebble: " + fmt.Sprintf(format, args...))
	}
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Debug("pebble: error: " + fmt.Sprintf(format, args...))
}

func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.disk.fail(fmt.Errorf("pebble: "+format, args...))
}
