//go:build !unix

package store

import "io/fs"

// allocated returns the length of a file, since this platform does not report its blocks.
func allocated(info fs.FileInfo) uint64 { return uint64(info.Size()) }
