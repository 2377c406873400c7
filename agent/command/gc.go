package command

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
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
)

// mirrorInHeap is postgres_mirror_memory in bytes, or 0 without a PostgreSQL socket.
var mirrorInHeap atomic.Int64

// tuneGC sets the garbage collection target, unless GOGC is set.
func tuneGC() {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(gcPercent)
	followHeap(gcPercent)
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
