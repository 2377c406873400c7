package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// TestGroupCommitDelay checks that after a busy batch the next one waits for more writes, but no longer
// than the last sync took.
func TestGroupCommitDelay(t *testing.T) {
	for _, tt := range []struct {
		before int
		took   time.Duration
		waits  time.Duration
	}{
		{groupCommitMinRequests, groupCommitMaxDelay / 2, groupCommitMaxDelay / 2},
		{groupCommitMinRequests, time.Minute, groupCommitMaxDelay},
		{groupCommitMinRequests - 1, time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var q commitQueue
			q.init()
			q.lastRequests, q.lastSync = tt.before, tt.took
			q.requests = make([]request, 1)
			time.AfterFunc(groupCommitMaxDelay/4, func() {
				q.mu.Lock()
				q.requests = append(q.requests, request{})
				q.mu.Unlock()
			})
			start := time.Now()
			batch, _, ok := q.take(nil, nil, 1)
			require.True(t, ok)
			require.Equal(t, tt.waits, time.Since(start))
			require.Equal(t, tt.waits > 0, len(batch) == 2)
		})
	}
}
