//go:build !cgo

package main

// storeInHeap is how many bytes of Go's heap Pebble takes at most: its cache and two memtables.
const storeInHeap = 96 << 20
