package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A full block cache on the Go heap does not raise the GC target, but other live data does.
func TestPercentFor(t *testing.T) {
	for live, want := range map[int64]int{0: 200, 32: 200, 64: 100, 128: 50, 192: 100, 960: 180} {
		require.Equal(t, want, percentFor(live<<20, 96<<20), "%d MiB", live)
		require.Equal(t, gcPercent, percentFor(live<<20, 0))
	}
}

func TestPercentWithMirror(t *testing.T) {
	for live, want := range map[int64]int{16: 200, 64: 100, 256: 50, 4096: 50, 8192: 90} {
		require.Equal(t, want, percentWithMirror(live<<20, 96<<20, 4096<<20), "%d MiB", live)
		require.Equal(t, percentFor(live<<20, 96<<20), percentWithMirror(live<<20, 96<<20, 0))
	}
}

// Garbage takes only a part of the free memory, but the collector never runs without a pause.
func TestLimitFor(t *testing.T) {
	for _, c := range []struct{ live, most, want uint64 }{{100, 1000, 400}, {100, 130, 148}, {1000, 900, 1250}} {
		require.Equal(t, c.want<<20, limitFor(c.live<<20, c.most<<20), "%+v", c)
	}
}
