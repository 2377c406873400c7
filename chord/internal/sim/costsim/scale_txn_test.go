package costsim

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// hostCalls is how often runHost repeats a call, and hostInterval the time between two of them.
const hostCalls, hostInterval = 300, 10 * time.Millisecond

// runHost has a host at the first member make calls on keys of their own. It returns the costs, including the
// discarding of receipts, and the longest latency.
func runHost(t *testing.T, members int, sync time.Duration, call func(c Caller, key string) error) ([]Cost, time.Duration) {
	t.Helper()
	r := newRing(t, Config{Members: members, Fence: fence, Delay: uniform(linkDelay), Sync: sync})
	s := &sample{Ring: r, t: t}
	s.run(0, func(c Caller) error { return acquire(c, "leader") })
	r.Idle(2 * rest)
	var latencies []time.Duration
	var err error
	r.Go(0, func(c Caller) {
		for i := 0; i < hostCalls && err == nil; i++ {
			began := c.Now()
			err = call(c, fmt.Sprintf("%0*d", keyBytes-2, i))
			latencies = append(latencies, c.Now()-began)
			c.Pause(max(hostInterval-latencies[i], 0))
		}
		c.Pause(2 * rest)
	})
	costs := r.Run()
	require.NoError(t, err)
	return costs, slices.Max(latencies)
}

func lockedPut(c Caller, key string) error { return checkedPut(c, "leader", key) }

// fencedPair writes two keys with a fence, as the adapters do.
func fencedPair(c Caller, key string) error {
	return runTxn(c, txn.Op{Verb: txn.Set, Key: key + "/a", Data: put.Data, Fence: fence}, txn.Op{Verb: txn.Set, Key: key + "/b", Data: put.Data, Fence: fence})
}

// TestTransactionsInLargerRings checks that the cost of a transaction depends on the owners of its keys.
func TestTransactionsInLargerRings(t *testing.T) {
	table := measure.Table{{"members", "round trips, at most", "messages of a put that checks a lock", "messages of a fenced transaction of 2 keys"}}
	for _, c := range []struct{ members, trips, locked, fenced int }{{5, 1, 12, 12}, {6, 2, 24, 24}, {9, 2, 26, 24}, {15, 2, 36, 28}} {
		messages := func(call func(Caller, string) error, most int) string {
			costs, latency := runHost(t, c.members, time.Microsecond, call)
			assert.EqualValues(t, c.trips, latency/(2*linkDelay), "round trips with %d members", c.members)
			n := float64(Total(costs).Messages) / 2 / hostCalls
			assert.LessOrEqual(t, n, float64(most), "messages with %d members", c.members)
			return fmt.Sprintf("%.0f", n)
		}
		table.Add(strconv.Itoa(c.members), strconv.Itoa(c.trips), messages(lockedPut, c.locked), messages(fencedPair, c.fenced))
	}
	t.Log("\n" + table.Text())
	checkPage(t, table)
}

// TestHostScalesOut checks that the work of the busiest owner falls with each doubling of the ring.
func TestHostScalesOut(t *testing.T) {
	table := measure.Table{{"members", "busiest other member: messages", "network, KiB", "disk, KiB", "syncs", "the host's member: messages"}}
	var five, previous, hostOfFive Cost
	for _, n := range []int{5, 10, 20} {
		costs, _ := runHost(t, n, syncTime, func(c Caller, key string) error {
			return errors.Join(fencedPair(c, key), get(c, key+"/a"), get(c, key+"/b"))
		})
		busiest := Busiest(costs[1:])
		if n == 5 {
			five, hostOfFive = busiest, costs[0]
		} else {
			checkAtMost(t, fmt.Sprint(n, " members"), busiest, previous, 0.9)
		}
		previous = busiest
		table.Add(strconv.Itoa(n), cell(busiest.Messages, five.Messages), cell(busiest.NetworkBytes>>10, five.NetworkBytes>>10),
			cell(busiest.DiskBytes>>10, five.DiskBytes>>10), cell(busiest.Syncs, five.Syncs), cell(costs[0].Messages, hostOfFive.Messages))
	}
	t.Log("\n" + table.Text())
	checkPage(t, table)
}
