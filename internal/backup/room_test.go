package backup

import (
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

func TestSnapshotLeavesRoomForAMember(t *testing.T) {
	const total, chunk = 10 << 30, 64 << 10
	keep := diskspace.Headroom(total)
	free, shared := keep+3*roomCheckBytes, true
	d := NewDirectory(t.TempDir())
	d.LeaveRoomIf(func(uint64) bool { return shared })
	d.measure = func() (uint64, uint64, bool) { return free, total, true }
	put := func(name string) error {
		return d.Put(t.Context(), name, true, func(w io.Writer) error {
			for range 2 * roomCheckBytes / chunk {
				if _, err := w.Write(make([]byte, chunk)); err != nil {
					return err
				}
				free -= chunk
			}
			return nil
		}, func(io.Reader) error { return nil })
	}

	require.NoError(t, put("first"))
	require.ErrorContains(t, put("second"), "must leave 1024 MiB")
	require.GreaterOrEqual(t, free, keep)
	require.ErrorContains(t, d.Probe(t.Context()), "is on the disk of a member")
	files, err := os.ReadDir(d.path)
	require.NoError(t, err)
	require.Len(t, files, 1, "the refused file is gone, and the earlier one stays")

	shared = false
	require.NoError(t, put("second"), "a volume of its own may fill up")
}

func TestOnlyAMembersDiskIsShared(t *testing.T) {
	for dataDir, want := range map[string]bool{t.TempDir(): true, "/dev": false, "": false} {
		d := NewDirectory(t.TempDir())
		d.LeaveRoomFor(dataDir)
		free, total, ok := d.measure()
		require.True(t, ok && 0 < free && free <= total)
		require.Equal(t, want, d.hasMember(total), dataDir)
	}
}
