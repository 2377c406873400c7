package helpers

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

var modifyWorkloads = []workload{
	{"modify-1", "`Modify` of a counter, 1 caller", count(1)},
	{"modify-3", "the same, 3 callers", count(3)},
	{"modify-48", "the same, 48 callers", count(48)},
}

// count has the callers increment one counter, and checks its final value.
func count(callers int) func(context.Context, *ring, string, time.Duration) (figures, error) {
	return func(ctx context.Context, r *ring, prefix string, duration time.Duration) (figures, error) {
		key := prefix + "count"
		load := measure.Load{Clients: callers, Duration: duration, Timeout: callTimeout}
		result, err := load.Run(ctx, func(ctx context.Context, caller, _ int) error {
			_, err := backend.Modify(ctx, r.host(caller), key, backend.PutOptions{}, func(old *backend.Entry) ([]byte, error) { return add(old, 1) })
			return err
		})
		if err != nil {
			return figures{}, err
		}
		total, err := backend.GetOr(ctx, r.host(0), key, nil)
		if err == nil && string(total) != strconv.Itoa(result.Count()) {
			err = fmt.Errorf("the counter is %s after %d increments", total, result.Count())
		}
		return figuresOf(result), err
	}
}

// add returns the sum of n and the number in an entry. A missing entry counts as 0.
func add(e *backend.Entry, n int) ([]byte, error) {
	if e == nil {
		return []byte(strconv.Itoa(n)), nil
	}
	old, err := strconv.Atoi(string(e.Value))
	return []byte(strconv.Itoa(old + n)), err
}
