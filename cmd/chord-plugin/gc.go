package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// gcPercent lets the heap grow by twice what lives in it, beside Pebble's memory, before it is
	// collected. Each change leaves much behind: with Go's own 100 % more than a tenth of the CPU collects.
	gcPercent = 200
	// usualHeap is about what lives in the heap of a busy member beside Pebble's memory.
	usualHeap = 32 << 20
)

// tuneGC sets when garbage is collected, unless the environment says that.
func tuneGC() {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(gcPercent)
	if storeInHeap > 0 {
		followHeap(gcPercent)
	}
}

// followHeap replaces the percentage that is set, now and after each collection.
func followHeap(set int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	want := percentFor(int64(live[0].Value.Uint64()), storeInHeap)
	if want != set {
		debug.SetGCPercent(want)
	}
	runtime.AddCleanup(new(*byte), followHeap, want)
}

// percentFor returns the percentage for a heap of which up to store bytes are Pebble's. It is in
// steps of ten, since to set it stops all goroutines for a moment.
func percentFor(live, store int64) int {
	if live <= usualHeap {
		return gcPercent
	}
	return int(gcPercent*max(live-store, usualHeap)/live) / 10 * 10
}
