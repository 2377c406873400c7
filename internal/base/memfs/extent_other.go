//go:build !linux

package memfs

func allocateExtent() ([]byte, error) { return make([]byte, extentBytes), nil }

func freeExtent([]byte) {}
