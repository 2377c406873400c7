package store

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// fencedCells writes n keys, every second one of them Fenced.
func fencedCells(t testing.TB, s *Store, n int) (fenced []string) {
	var writes []register.Write
	for i := range n {
		c := cellOf(uint64(i+1), 10)
		c.Value.WasTagged = i%2 == 0
		key := fmt.Sprintf("%05d", i)
		writes = append(writes, register.Write{Seq: uint64(i), Key: key, Cell: c})
		if c.Value.WasTagged {
			fenced = append(fenced, key)
		}
	}
	require.NoError(t, commit(t, s, 0, writes...))
	return fenced
}

// TestFencedCells pages through a selection of parts.
func TestFencedCells(t *testing.T) {
	s := mustOpen(t, small(vfs.NewMem()))
	fenced := fencedCells(t, s, 2000)
	parts := []int{register.FencedPart(fenced[0])}
	for part := 100; part < register.FencedParts; part += 3 {
		parts = append(parts, part)
	}
	slices.Sort(parts)
	parts = slices.Compact(parts)
	var want, got []string
	for _, part := range parts {
		for _, key := range fenced {
			if register.FencedPart(key) == part && key != "00500" {
				want = append(want, key)
			}
		}
	}
	after := ""
	for more := true; more; {
		page, err := s.FencedCells(context.Background(), parts, after, 7, func(v *register.Value) bool { return v.Write().Time != 501 })
		require.NoError(t, err)
		require.LessOrEqual(t, len(page.Cells), 7)
		for _, c := range page.Cells {
			got = append(got, c.Key)
		}
		after, more = page.Next, page.More
	}
	require.Equal(t, want, got)
	none, err := s.FencedCells(context.Background(), nil, "", 7, func(*register.Value) bool { return true })
	require.NoError(t, err)
	require.Empty(t, none.Cells)
}

// TestSlowFencedScanIsPaged checks that a slow scan is split into pages, each of which makes progress.
func TestSlowFencedScanIsPaged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, small(vfs.NewMem()))
		defer func() { require.NoError(t, s.Close()) }()
		fenced := fencedCells(t, s, 200)
		var got []string
		pages := 0
		for from := 0; from < register.FencedParts; pages++ {
			next, err := s.Fenced(context.Background(), from, func(key []byte, _ register.Ballot) {
				got = append(got, string(key))
				<-time.After(pageTime / 10)
			})
			require.NoError(t, err)
			require.Greater(t, next, from)
			from = next
		}
		require.GreaterOrEqual(t, pages, 9)
		require.ElementsMatch(t, fenced, got)
	})
}

// TestIndexRebuildResumes checks that an interrupted rebuild resumes where it stopped.
func TestIndexRebuildResumes(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, small(fs))
	fenced := fencedCells(t, s, 1000)
	boot := s.identity.Boot
	require.NoError(t, s.db.DeleteRange([]byte{tableFenced}, []byte{tableFenced + 1}, nil))
	require.NoError(t, s.db.Set(indexKey, append(encodeIndex(boot), "00500"...), pebble.Sync))
	require.NoError(t, s.Close())
	s = mustOpen(t, small(fs))
	require.Len(t, allFenced(t, s), len(fenced)/2)
	require.NoError(t, s.db.Set(indexKey, append(encodeIndex(boot), "00500"...), pebble.Sync)) // progress from an earlier boot
	require.NoError(t, s.Close())
	require.Len(t, allFenced(t, mustOpen(t, small(fs))), len(fenced))
}
