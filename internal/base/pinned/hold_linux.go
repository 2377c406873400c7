package pinned

import (
	"os"

	"golang.org/x/sys/unix"
)

// hold needs no permission to read the file.
func hold(path string) (*os.File, error) { return os.OpenFile(path, unix.O_PATH, 0) }
