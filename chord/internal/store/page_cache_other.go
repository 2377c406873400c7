//go:build !linux

package store

import "github.com/cockroachdb/pebble/v2/vfs"

// dropPageCache does nothing, because this system has no call that evicts one file.
func dropPageCache(vfs.File) {}
