package vote

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func TestBarrierWaitsOnlyForOpenVotesUnderItsPrefix(t *testing.T) {
	w := newWorld(t, 3)
	w.A.commitUnclosed(read("read/1"), write("written/1", "1"))
	var passed []string
	barrier := func(name, prefix string) func() {
		return w.B.Barrier(1, prefix, func(ok bool) {
			require.True(t, ok)
			passed = append(passed, name)
		})
	}
	barrier("read", "read/")
	barrier("written", "written/")
	barrier("canceled", "")()
	require.Equal(t, []string{"read"}, passed)

	w.C.commit(write("written/2", "1"))
	w.deliver(w.C, w.B)
	w.delayed, w.B.stalled = nothing, true
	w.deliver(w.A, w.B)
	require.Equal(t, []string{"read"}, passed, "the store does not show the outcome yet")
	w.B.stalled = false
	w.B.work()
	require.Equal(t, []string{"read", "written"}, passed)
	require.Equal(t, 1, w.B.Open())
}

func TestSuspendedMemberStartsNoVoteUntilTheLastResume(t *testing.T) {
	w := newWorld(t, 3)
	k, j := w.key(w.A), w.key(w.A)
	w.A.commitUnclosed(write(k, "1"))
	first, second := w.B.snapshot(), w.B.snapshot()
	waiting := w.B.commit(write(j, "2"))
	w.A.commitUnclosed(write(j, "1")) // B still votes for others
	require.False(t, first.suspended)

	w.delayed = nothing
	w.exchange(w.A, w.B, w.C)
	require.True(t, first.suspended && second.suspended)
	first.end()
	w.exchange(w.A, w.B, w.C)
	require.Zero(t, waiting.outcome)
	second.end()
	w.exchange(w.A, w.B, w.C)
	require.Equal(t, register.Done, waiting.outcome)
	require.NoError(t, w.verdict())
}

// A vote that opens after a barrier and closes first must not count in place of the one that the barrier awaits.
func TestLaterVoteDoesNotReleaseBarrier(t *testing.T) {
	for _, prefix := range []string{"", "p/"} {
		w := newWorld(t, 3)
		w.A.commitUnclosed(write("p/1", "1"))
		passed := false
		w.B.Barrier(1, prefix, func(ok bool) { passed = ok })
		w.C.commitUnclosed(write("p/2", "1"))
		require.Equal(t, 2, w.B.Open())

		w.delayed = nothing
		w.deliver(w.C, w.B)
		require.Equal(t, 1, w.B.Open())
		require.False(t, passed, "prefix %q", prefix)
		w.deliver(w.A, w.B)
		require.True(t, passed, "prefix %q", prefix)
	}
}
