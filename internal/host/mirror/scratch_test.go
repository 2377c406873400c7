package mirror

import (
	"crypto/rand"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

const diskSize = 100 << 30

// spilling returns a copier whose draft has the given number of MiB. Its disk has free bytes besides the scratch files.
func spilling(t *testing.T, mib int, free *atomic.Int64) (c *copier, used func() int64) {
	const memory = 4 << 20
	s, err := openScratch(t.TempDir(), memory/2, hclog.NewNullLogger())
	require.NoError(t, err)
	used = func() (total int64) {
		for _, f := range s.fs.tables.Range {
			if info, err := f.(vfs.File).Stat(); err == nil {
				total += info.Size()
			}
		}
		return total
	}
	s.fs.usage = func(string) (vfs.DiskUsage, error) {
		left := uint64(free.Load() - used())
		return vfs.DiskUsage{AvailBytes: left, UsedBytes: diskSize - left}, nil
	}
	c = &copier{Mirror: New(Config{Memory: memory}), scratch: s}
	t.Cleanup(c.drop)
	c.draft = newView(nil)
	for i := range mib * 16 {
		value := make([]byte, 64<<10)
		rand.Read(value)
		c.draft = c.draft.With(Set(fmt.Sprint("k/", i), &backend.Entry{Value: value}))
	}
	return c, used
}

func TestScratchFilesStopAboveTheDiskLimit(t *testing.T) {
	const room = 4 << 20
	var free atomic.Int64
	free.Store(2*int64(diskspace.MinFree(diskSize)) + room)
	c, used := spilling(t, 32, &free)
	require.ErrorContains(t, c.spill(t.Context()), "scratch files must leave 4096 MiB")
	require.Error(t, c.scratch.healthy.Err())
	require.Less(t, used(), int64(2*room))
}

func TestScratchFilesMakeRoomForTheMember(t *testing.T) {
	var free atomic.Int64
	free.Store(diskSize / 2)
	c, used := spilling(t, 4, &free)
	require.NoError(t, c.spill(t.Context()))
	require.Positive(t, used())
	free.Store(int64(diskspace.MinFree(diskSize)) * 3 / 2)
	require.ErrorContains(t, c.spill(t.Context()), "scratch files must leave")
	c.drop()
	require.Zero(t, used())
}

func TestCheckDirAcceptsAFullDisk(t *testing.T) {
	require.NoError(t, CheckDir(t.TempDir()))
	require.ErrorIs(t, CheckDir(t.TempDir()+"/missing"), os.ErrNotExist)
	for _, full := range []error{syscall.ENOSPC, syscall.EDQUOT} {
		require.NoError(t, unlessFull(&os.PathError{Op: "mkdir", Err: full}))
	}
}
