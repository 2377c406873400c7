package acl

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// dyingRing makes a number of changes, and then fails.
type dyingRing struct {
	*ring
	left atomic.Int32
}

func (r *dyingRing) ChangeRecords(ctx context.Context, ops []backend.TxnOp) error {
	if r.left.Add(-1) < 0 {
		return errNoQuorum
	}
	return r.ring.ChangeRecords(ctx, ops)
}

// Whichever write of a large restore fails, the other agents see all of it or nothing, and finish it by themselves.
func TestFailedRestoreIsAtomic(t *testing.T) {
	const tokens, fewer = 10 * maxBatch / 4, 10 * maxBatch / 8
	outcomes := map[string]bool{}
	for writes := int32(0); !outcomes["succeeded"]; writes++ {
		synctest.Test(t, func(t *testing.T) {
			ctx, r := t.Context(), &dyingRing{ring: newRing(t)}
			other, dying := newResolver(t, r.ring, ""), newResolver(t, r, "")
			_, err := other.Restore(ctx, manyRecords(t, tokens, `acl = "read"`), RestoreOptions{})
			require.NoError(t, err)
			r.left.Store(writes)
			_, failure := dying.Restore(ctx, manyRecords(t, fewer, `operator = "read"`), RestoreOptions{TakeOver: true})
			dying.Close()

			observe := func() string {
				b, err := other.latest(ctx)
				require.NoError(t, err)
				seen := map[bool]bool{}
				for i := range tokens {
					rights, err := b.resolve(hashOf(fmt.Sprint(i)))
					restored := err != nil || rights.May(Read, Operator, "")
					require.Equal(t, restored && i >= fewer, err != nil)
					seen[restored] = true
				}
				require.Len(t, seen, 1, "after %d writes", writes)
				return map[bool]string{true: "all", false: "nothing"}[seen[true]]
			}
			outcome := observe()
			after(2 * longAfter)
			require.Equal(t, outcome, observe())
			admin(t, other)
			require.Equal(t, outcome, observe())
			for name := range recordsOf(t, r.ring) {
				require.False(t, outcome == "all" && strings.HasPrefix(name, pendingRecord), name)
			}
			if failure == nil {
				require.Equal(t, "all", outcome)
				outcome = "succeeded"
			}
			outcomes[outcome] = true
		})
	}
	require.Len(t, outcomes, 3)
}
