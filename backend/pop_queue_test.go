package backend_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// queueLink is a link whose deletes take time too.
type queueLink struct{ *link }

func (l queueLink) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	_, err := send(ctx, l.link, backend.UnknownOutcome, func() (any, error) { return nil, l.Store.Delete(ctx, key, opts) })
	return err
}

func jobKey(i int) string { return fmt.Sprintf("jobs/%05d", i) }

// drainQueue has workers at some hosts empty a queue, and returns the keys in the order of their removal, and the time
// for each. It requires that every job is taken once.
func drainQueue(t *testing.T, jobs, hosts, workersEach int) (order []string, each time.Duration) {
	store := newStore(t)
	var all []string
	for i := range jobs {
		all = append(all, jobKey(i))
		set(t, store, jobKey(i), "v")
	}
	began := time.Now()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for host := range hosts {
		l := queueLink{newLink(t, store, uint64(host))}
		for range workersEach {
			wg.Go(func() {
				for {
					e, err := backend.PopUnder(t.Context(), l, "jobs/")
					if !assert.NoError(t, err) || e == nil {
						break
					}
					mu.Lock()
					order = append(order, e.Key)
					mu.Unlock()
				}
				page, err := store.List(t.Context(), backend.ListQuery{Limit: 1})
				assert.NoError(t, err)
				assert.Empty(t, page.Items, "PopUnder has found nothing")
			})
		}
	}
	wg.Wait()
	require.Equal(t, all, slices.Sorted(slices.Values(order)))
	return order, time.Since(began) / time.Duration(jobs)
}

func TestMoreWorkersDrainAQueueFaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		order, alone := drainQueue(t, 100, 1, 1)
		require.True(t, slices.IsSorted(order))
		for _, hosts := range []int{1, 4, 16} {
			_, each := drainQueue(t, 3000, hosts, 16/hosts)
			require.Less(t, 8*each, alone, "%d hosts", hosts)
		}
	})
}

func TestRivalsLeaveNoOldJobBehind(t *testing.T) {
	for _, c := range []struct{ hosts, workersEach, maxOvertaken int }{{1, 16, 32}, {2, 1, 1000}, {16, 1, 4000}} {
		synctest.Test(t, func(t *testing.T) {
			order, _ := drainQueue(t, 2*c.maxOvertaken, c.hosts, c.workersEach)
			overtaken := 0
			for i, key := range order {
				var number int
				_, err := fmt.Sscanf(key, "jobs/%d", &number)
				require.NoError(t, err)
				overtaken = max(overtaken, i-number)
			}
			require.Less(t, overtaken, c.maxOvertaken, "%+v", c)
		})
	}
}

func TestIdleWorkersShareTheirListings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, took := drainQueue(t, 1, 1, 100)
		require.Less(t, took, 10*time.Millisecond)
	})
}
