//go:build unix

package store

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDiskBytesAgreesWithDu covers values that are only in the log, and preallocated files.
func TestDiskBytesAgreesWithDu(t *testing.T) {
	dir := t.TempDir()
	s := mustOpen(t, Options{Dir: dir})
	for i := range 30 {
		put(t, s, bulkKey(i), bulkCell(i))
	}
	stats, err := s.Stats()
	require.NoError(t, err)
	out, err := exec.Command("du", "-sk", dir).Output()
	require.NoError(t, err)
	kib, err := strconv.Atoi(strings.Fields(string(out))[0])
	require.NoError(t, err)
	require.InEpsilon(t, kib<<10, stats.DiskBytes, 0.02)
}
