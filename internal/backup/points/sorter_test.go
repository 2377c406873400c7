package points

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

func TestSorterKeepsTheLastEntryOfEachKey(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, perRun := range []int{1, 7, 100, 10_000} {
		s, want := newSorter(inMemory), map[string]jsonl.Entry{}
		s.limit = perRun * entryOverhead
		for i := range 500 {
			e := jsonl.Entry{Key: fmt.Sprint(rng.IntN(100)), Flags: uint64(i), Deleted: rng.IntN(3) == 0}
			want[e.Key] = e
			require.NoError(t, s.add(&e))
			require.LessOrEqual(t, len(s.recent), perRun)
		}
		require.NoError(t, s.flush())
		got, last := map[string]jsonl.Entry{}, ""
		require.NoError(t, s.each(func(e *jsonl.Entry) error {
			require.Greater(t, e.Key, last)
			got[e.Key], last = *e, e.Key
			return nil
		}))
		require.Equal(t, want, got)
	}
}
