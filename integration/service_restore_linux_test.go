package integration

import (
	"path/filepath"
	"testing"
)

// restoreUnderRunningCopies follows the manual: it restores a backup without stopping a copy, and then into new copies.
func restoreUnderRunningCopies(t *testing.T, program string) {
	backup := filepath.Join(t.TempDir(), "backup.snap")
	s := startService(t, program)
	s.requireAnswer("POST", 0, "/count", "1")
	s.command(1, "snapshot save", backup)
	s.requireAnswer("POST", 1, "/count", "2")

	s.command(2, "snapshot restore", "-replace", backup)
	for i := range s.copies {
		s.requireAnswer("GET", i, "/count", "1")
	}
	s.awaitTicks(20)
	s.stop()

	s = startService(t, program)
	s.requireAnswer("GET", 0, "/count", "0")
	s.command(0, "snapshot restore", "-replace", backup)
	s.requireAnswer("POST", 1, "/count", "2")
	s.awaitTicks(20)
}
