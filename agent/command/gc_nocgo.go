//go:build !cgo

package command

// storeInHeap is the maximum number of bytes that Pebble takes from the Go heap: its cache and two
// memtables.
const storeInHeap = 96 << 20
