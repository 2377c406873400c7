package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestRecent checks that activity is reported per interval, that quantiles are within 5%, and that old
// intervals are dropped.
func TestRecent(t *testing.T) {
	now := time.Unix(1000, 0)
	r := newRecent(func() time.Time { return now })
	require.Empty(t, r.all().Moments)
	for i := range 100 {
		r.observeRequest("read", 200, time.Duration(i+1)*time.Millisecond)
	}
	r.observeRequest("write", 503, 0)
	r.observeRequest("wait", 200, time.Hour)
	r.observeRequest("other", 500, time.Hour)
	r.AddSampleWithLabels([]string{"chord", "store", "commit", "ms"}, 7, nil)
	r.AddSampleWithLabels([]string{"chord", "store", "commit", "writes"}, 9000, nil)
	require.Empty(t, r.all().Moments, "the interval is still open")

	now = now.Add(recentStep*3 + time.Second)
	all := r.all()
	require.Len(t, all.Moments, 3)
	require.Equal(t, time.Unix(1000, 0).Add(3*recentStep), all.Until)
	m := all.Moments[0]
	require.Equal(t, []int{100, 1, 1, 1, 101, 1}, []int{m.Reads, m.Writes, m.Waits, m.Errors, m.Answered.Count, m.Synced.Count})
	require.InEpsilon(t, 50, m.Answered.Half, .05)
	require.InEpsilon(t, 99, m.Answered.Most, .05)
	require.InEpsilon(t, 7, m.Synced.Half, .05)
	require.Zero(t, all.Moments[2])

	r.observeRequest("read", 200, time.Millisecond)
	now = now.Add(24 * time.Hour)
	r.observeRequest("read", 200, 0)
	now = now.Add(recentStep)
	all = r.all()
	require.Len(t, all.Moments, recentKept)
	require.Equal(t, 1, all.Moments[recentKept-1].Reads)
	require.Zero(t, all.Moments[0])
}
