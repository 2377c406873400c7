package turns

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTurnsFollowEachOtherByKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		first, other := q.Join([]string{"a", "a"}), q.Join([]string{"c"})
		impatient, last := q.Join([]string{"a", "b"}), q.Join([]string{"b"})
		require.False(t, first.Queued())
		require.False(t, other.Queued())
		other.End()

		began := time.Now()
		require.True(t, first.Wait(t.Context(), time.Minute))
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.False(t, impatient.Wait(short, time.Minute))
		impatient.End()

		require.True(t, last.Wait(t.Context(), time.Minute))
		require.Equal(t, time.Minute, time.Since(began), "the end of the first lease")
		first.End()
		last.End()
		require.Empty(t, q.last)
	})
}
