//go:build !unix

package store

import (
	"io"
	"os"
)

// lockShared opens the file, which fails while a member has it open exclusively.
func lockShared(path string) (io.Closer, error) { return os.Open(path) }
