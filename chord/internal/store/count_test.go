package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Overwrites, tombstones and internal keys inflate the estimate, and must not change the count.
func TestCountKeys(t *testing.T) {
	s := mustOpen(t, Options{Dir: t.TempDir()})
	expect := func(want uint64, wantOK bool) {
		t.Helper()
		if last := s.counted.last.Load(); last != nil {
			last.took = 0 // end the pause between counts
		}
		keys, ok := s.CountKeys(t.Context())
		require.Equal(t, wantOK, ok)
		require.Equal(t, want, keys)
	}
	expect(0, true)
	for range 3 {
		putMany(t, s, "k", 0, 100)
	}
	put(t, s, "\x00internal", cellOf(1, 0))
	deleted := cellOf(500, 0)
	deleted.Value.Live, deleted.Value.Data, deleted.Value.Flags, deleted.Value.Create = false, nil, 0, 0
	put(t, s, "k7", deleted)
	expect(99, true)
	idle := s.counted.last.Load()
	expect(99, true)
	require.Same(t, idle, s.counted.last.Load(), "an unchanged store is not read again")

	putMany(t, s, "k", 100, maxCountedCells-100)
	expect(maxCountedCells-1, true)
	put(t, s, "one more", cellOf(1, 0))
	expect(0, false)
}

func TestCountKeysReadsFewLargeValues(t *testing.T) {
	s := mustOpen(t, Options{Dir: t.TempDir()})
	for i := range 17 {
		put(t, s, fmt.Sprint("k", i), cellOf(1, maxCountedBytes/16))
	}
	s.heads.complete.Store(false) // as while they are being built
	_, ok := s.CountKeys(t.Context())
	require.False(t, ok)
}

func TestKeyCountIsReused(t *testing.T) {
	ago := func(d time.Duration) time.Time { return time.Now().Add(-d) }
	for name, c := range map[string]struct {
		count keyCount
		want  bool
	}{
		"changed, within the pause": {keyCount{complete: true, at: ago(0), took: time.Second}, true},
		"changed, after the pause":  {keyCount{complete: true, at: ago(time.Second), took: time.Millisecond}, false},
		"too large":                 {keyCount{at: ago(time.Second)}, true},
		"too large a while ago":     {keyCount{at: ago(maxCountAge)}, false},
	} {
		require.Equal(t, c.want, c.count.reusable(1), name)
	}
}
