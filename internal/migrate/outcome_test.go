package migrate

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// distantBackend applies a write at once, and answers after a delay.
type distantBackend struct {
	*faultyBackend
	delay time.Duration
}

func (b distantBackend) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	index, err := b.faultyBackend.Put(ctx, key, value, opts)
	return index, b.answer(ctx, err)
}

func (b distantBackend) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	res, err := b.faultyBackend.Txn(ctx, ops)
	return res, b.answer(ctx, err)
}

func (b distantBackend) answer(ctx context.Context, refusal error) error {
	if refusal != nil {
		return refusal
	}
	select {
	case <-time.After(b.delay):
		return nil
	case <-ctx.Done():
		return backend.Errorf(backend.UnknownOutcome, "", "no answer")
	}
}

func keysOf(p Problems) (keys []string) {
	for _, problem := range p.First {
		keys = append(keys, problem.Key)
	}
	return keys
}

// requireLists checks that a list counts some keys, and names as many of them as it has room for.
func requireLists(t *testing.T, keys []string, p Problems) {
	require.Equal(t, len(keys), p.Count)
	require.Len(t, p.First, min(len(keys), 100))
	require.Subset(t, keys, keysOf(p))
}

func namesIn(t *testing.T, b backend.Backend) (keys []string) {
	page, err := b.List(t.Context(), backend.ListQuery{})
	require.NoError(t, err)
	for _, item := range page.Items {
		keys = append(keys, item.Name)
	}
	return keys
}

func TestFailureCountsWritesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFaultyBackend(t, backend.DefaultLimits())
		b.beforePut = func(_ int, key string) error {
			if key == fmt.Sprintf("k%05d", maxKeysInFlight+5) {
				return backend.Errorf(backend.Unauthorized, key, "denied")
			}
			return nil
		}
		report, err := run(t, importing(distantBackend{b, time.Second}, writeJSONL(t, many(5*maxKeysInFlight)...)))
		stored := namesIn(t, b)
		require.ErrorContains(t, err, "after "+countKeys(len(stored))+fmt.Sprint(" of ", 5*maxKeysInFlight))
		requireLists(t, stored, report.Changed)
		require.Equal(t, len(stored), report.Written)
		require.Zero(t, report.Uncertain)
	})
}

func TestInterruptionWaitsForAnswers(t *testing.T) {
	for _, delay := range []time.Duration{interruptGrace / 2, 10 * interruptGrace} {
		synctest.Test(t, func(t *testing.T) {
			b := newFaultyBackend(t, backend.DefaultLimits())
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			report, err := importing(distantBackend{b, delay}, writeJSONL(t, many(5*maxKeysInFlight)...)).Run(ctx)
			if delay < interruptGrace {
				require.ErrorContains(t, err, fmt.Sprintf("interrupted: after %d keys of %d", maxKeysInFlight, 5*maxKeysInFlight))
				requireLists(t, namesIn(t, b), report.Changed)
			} else {
				require.ErrorContains(t, err, fmt.Sprintf("interrupted: after 0 keys (and perhaps %d more) of %d", maxKeysInFlight, 5*maxKeysInFlight))
				requireLists(t, namesIn(t, b), report.Uncertain)
			}
		})
	}
}

func TestFailedDeletionReportsEarlierChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFaultyBackend(t, backend.DefaultLimits())
		for _, key := range []string{"differs", "extra", "lost"} {
			_, err := b.Store.Put(t.Context(), key, []byte("old"), backend.PutOptions{})
			require.NoError(t, err)
		}
		b.beforeDelete = func(key string) error {
			if key == "lost" {
				return backend.Errorf(backend.UnknownOutcome, key, "no answer")
			}
			return nil
		}
		m := importing(b, writeJSONL(t, Entry{Key: "differs"}, Entry{Key: "new"}))
		m.Overwrite, m.Others = true, DeleteOthers
		report, err := run(t, m)
		require.ErrorContains(t, err, "only 1 (and perhaps 1 more) of 2 keys were deleted")
		require.Equal(t, []Problem{
			{Key: "differs", What: "overwritten"}, {Key: "new", What: "created"}, {Key: "extra", What: "deleted"},
		}, report.Changed.First)
		require.Equal(t, []Problem{{Key: "lost", What: "may have been deleted"}}, report.Uncertain.First)
		require.Equal(t, []int{2, 1, 1}, []int{report.Written, report.Overwritten, report.Deleted})
	})
}
