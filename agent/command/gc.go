package command

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/internal/base/freememory"
)

const (
	// gcPercent lets the heap grow by twice its live size, not counting Pebble's memory, between
	// collections. Each write produces a lot of garbage: at Go's default of 100, collection takes more than
	// a tenth of the CPU.
	gcPercent = 200
	// typicalHeap is the approximate live heap of a busy member, not counting Pebble's memory.
	typicalHeap = 32 << 20
	// mirrorPercent is the least by which a heap with a mirror may grow. Unlike Pebble's memory, a mirror is
	// full of pointers, so each collection has to scan it.
	mirrorPercent = 50
	// minGrowth is the least by which the process may exceed its live memory, however little is free.
	minGrowth = 48 << 20
)

// mirrorInHeap is postgres_mirror_memory in bytes, or 0 without a PostgreSQL socket.
var mirrorInHeap atomic.Int64

// tuneGC sets the garbage collector's limit unless GOMEMLIMIT is set, and its target unless GOGC is.
func tuneGC() {
	if os.Getenv("GOMEMLIMIT") == "" {
		followFreeMemory(struct{}{})
	}
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(gcPercent)
	followHeap(gcPercent)
}

// followFreeMemory adjusts the memory limit to what the container or the machine has left, now and after every collection.
func followFreeMemory(struct{}) {
	free, known := freememory.Measure()
	if !known {
		return
	}
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(samples)
	held := samples[1].Value.Uint64() - samples[2].Value.Uint64()
	// The limit also counts stacks, metadata and fragmentation, which no collection frees.
	overhead := held - samples[3].Value.Uint64() - samples[4].Value.Uint64()
	debug.SetMemoryLimit(int64(limitFor(samples[0].Value.Uint64()+overhead, held+free)))
	runtime.AddCleanup(new(*byte), followFreeMemory, struct{}{})
}

// limitFor returns the memory limit for some live memory, if the runtime could take up to most bytes. Garbage gets a third of
// the difference. The rest is for the host, for a burst of requests, and for the files of a store in memory.
func limitFor(live, most uint64) uint64 {
	return live + max((most-min(most, live))/3, live/4, minGrowth)
}

// followHeap adjusts the GC percentage to the live heap, now and after every collection. set is the current
// percentage.
func followHeap(set int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	want := percentWithMirror(int64(live[0].Value.Uint64()), storeInHeap, mirrorInHeap.Load())
	if want != set {
		debug.SetGCPercent(want)
	}
	runtime.AddCleanup(new(*byte), followHeap, want)
}

// percentWithMirror is percentFor for a heap of which up to mirror further bytes belong to a host's mirror. At
// gcPercent, the agent would take several times the memory that the operator has allowed for it.
func percentWithMirror(live, store, mirror int64) int {
	lowered := max(percentFor(live, store+mirror), mirrorPercent)
	return min(lowered, percentFor(live, store))
}

// percentFor returns the GC percentage for a live heap of which up to store bytes belong to Pebble. It
// rounds to a multiple of ten, because every change of the percentage briefly stops the world.
func percentFor(live, store int64) int {
	if live <= typicalHeap {
		return gcPercent
	}
	return int(gcPercent*max(live-store, typicalHeap)/live) / 10 * 10
}
