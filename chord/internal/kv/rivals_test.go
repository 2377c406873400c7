package kv

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// More transactions queue for the same keys than can commit in time.
func TestQueueForHotKeys(t *testing.T) { ringtest.Virtual(t, testQueueForHotKeys) }

func testQueueForHotKeys(t *testing.T) {
	const writers, readers, timeout, delay = 100, 200, time.Second, 5 * time.Millisecond
	n := openRing(t, 3)[0]
	ringtest.Eventually(t, n.Replica.Registers(t.Context()).CanVote, "the member can vote")
	ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return delay, true })
	var committed, rejected atomic.Int64
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			var ops []backend.TxnOp
			for i := range 9 { // too many to share a vote
				ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: fmt.Sprint(i)})
			}
			for range 4 {
				_, err := n.kv.Txn(ringtest.Within(t, timeout), ops)
				if err == nil {
					committed.Add(1)
				} else if assert.ErrorIs(t, err, backend.ErrNotReady, "the outcome is known") {
					rejected.Add(1)
				}
			}
		})
	}
	wg.Wait()
	require.Greater(t, committed.Load(), int64(writers))
	require.NotZero(t, rejected.Load())

	began := time.Now()
	for i := range readers {
		wg.Go(func() {
			_, err := n.kv.Get(ringtest.Within(t, timeout), fmt.Sprint("other/", i), backend.GetOptions{})
			assert.NoError(t, err)
		})
	}
	wg.Wait()
	require.Less(t, time.Since(began), 4*delay, "the node's limit has not fallen")
}
