package chord

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// openDiskRing starts three members that store their data on disk.
func openDiskRing(b *testing.B) []*Node { return openDiskRingOf(b, 3) }

func openDiskRingOf(b *testing.B, members int) []*Node {
	nodes := openMembers(b, members, members, func(_ int, cfg *Config) { cfg.Memory, cfg.DataDir = false, b.TempDir() })
	for _, n := range nodes {
		waitReady(b, n)
	}
	return nodes
}

// runSerial calls f in a loop from one goroutine. It reports the median and 99th percentile latency, and
// the CPU time per operation summed over all members.
func runSerial(b *testing.B, f func(i int) error) {
	b.Helper()
	took := make([]time.Duration, 0, b.N)
	cpu := cpuTime(b)
	b.ResetTimer()
	for i := 0; b.Loop(); i++ {
		start := time.Now()
		require.NoError(b, f(i))
		took = append(took, time.Since(start))
	}
	b.ReportMetric(float64((cpuTime(b)-cpu).Microseconds())/float64(len(took)), "cpu-µs/op")
	b.ReportMetric(float64(measure.Percentile(took, 50).Microseconds()), "p50-µs")
	b.ReportMetric(float64(measure.Percentile(took, 99).Microseconds()), "p99-µs")
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func BenchmarkGet(b *testing.B) {
	nodes := openDiskRing(b)
	fill(b, nodes, numberedKeys("k/", 1000))
	ctx := context.Background()
	runSerial(b, func(i int) error {
		_, err := nodes[0].Get(ctx, fmt.Sprintf("k/%05d", i%1000), backend.GetOptions{})
		return err
	})
}

func BenchmarkPut(b *testing.B) {
	nodes := openDiskRing(b)
	ctx := context.Background()
	value := make([]byte, 100)
	runSerial(b, func(i int) error {
		_, err := nodes[0].Put(ctx, fmt.Sprintf("k/%05d", i%1000), value, backend.PutOptions{})
		return err
	})
}

// BenchmarkTxn3 stores three keys in one transaction.
func BenchmarkTxn3(b *testing.B) {
	nodes := openDiskRing(b)
	ctx := context.Background()
	value := string(make([]byte, 100))
	runSerial(b, func(i int) error {
		_, err := nodes[0].Txn(ctx, setOps(value, fmt.Sprintf("a/%05d", i%1000), fmt.Sprintf("b/%05d", i%1000), fmt.Sprintf("c/%05d", i%1000)))
		return err
	})
}

// BenchmarkWriteNewKeys runs writers on all members, like the comparison with etcd. Each call creates keys of
// 64 bytes with values of 256 bytes: one by a put, or several by a transaction.
func BenchmarkWriteNewKeys(b *testing.B) {
	for _, bc := range []struct{ writers, keys int }{{64, 1}, {16, 16}} {
		b.Run(fmt.Sprintf("keys=%d", bc.keys), func(b *testing.B) {
			nodes := openDiskRing(b)
			value := make([]byte, 256)
			text := string(value)
			write := func(n *Node) error {
				keys := make([]string, bc.keys)
				for i := range keys {
					keys[i] = fmt.Sprintf("new/%016x%044d", rand.Uint64(), 0)
				}
				if len(keys) == 1 {
					_, err := n.Put(context.Background(), keys[0], value, backend.PutOptions{})
					return err
				}
				_, err := n.Txn(context.Background(), setOps(text, keys...))
				return err
			}
			var next atomic.Int64
			var wg sync.WaitGroup
			b.ReportAllocs()
			cpu := cpuTime(b)
			b.ResetTimer()
			for w := range bc.writers {
				wg.Go(func() {
					for next.Add(1) <= int64(b.N) {
						assert.NoError(b, write(nodes[w%len(nodes)]))
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			b.ReportMetric(float64((cpuTime(b)-cpu).Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
}

// BenchmarkTxn25 runs 32 writers on one of five members, with anti-entropy running continuously and with it
// off. Each writer repeatedly stores 25 keys of its own in one transaction. A transaction makes 53 register
// changes: three to its status and two to each key.
func BenchmarkTxn25(b *testing.B) {
	const writers, keys, changes, rounds = 32, 25, 3 + 2*25, 10
	for _, comparing := range []bool{false, true} {
		b.Run(fmt.Sprintf("comparing=%v", comparing), func(b *testing.B) {
			nodes := openDiskRingOf(b, 5)
			value := string(make([]byte, 100))
			var next atomic.Int64
			run := func(n int) {
				next.Store(0)
				var wg sync.WaitGroup
				for range writers {
					wg.Go(func() {
						for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
							if comparing {
								scheduleRepair(nodes, time.Now())
							}
							prefix := fmt.Sprintf("load/%02d/%d/", i%writers, i/writers%rounds)
							_, err := nodes[0].Txn(context.Background(), setOps(value, numberedKeys(prefix, keys)...))
							assert.NoError(b, err)
						}
					})
				}
				wg.Wait()
			}
			scheduleRepair(nodes, time.Now().Add(time.Hour))
			run(rounds * writers) // give anti-entropy data to compare
			cpu := cpuTime(b)
			b.ResetTimer()
			run(b.N)
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "tx/s")
			b.ReportMetric(float64((cpuTime(b)-cpu).Microseconds())/float64(b.N*changes), "cpu-µs/change")
		})
	}
}

func BenchmarkList1000(b *testing.B) {
	for _, values := range []bool{false, true} {
		b.Run(fmt.Sprintf("values=%v", values), func(b *testing.B) {
			nodes := openDiskRing(b)
			fill(b, nodes, numberedKeys("k/", 1000))
			runSerial(b, func(int) error {
				res, err := nodes[0].List(context.Background(), backend.ListQuery{Prefix: "k/", Values: values})
				if err == nil && len(res.Items) != 1000 {
					err = fmt.Errorf("%d items", len(res.Items))
				}
				return err
			})
		})
	}
}

// BenchmarkPutFenced is BenchmarkPut with a fence.
func BenchmarkPutFenced(b *testing.B) {
	k := newInstance(openDiskRing(b)[0])
	_, f := lockAndFence(b, k, "lock")
	ctx := context.Background()
	value := make([]byte, 100)
	runSerial(b, func(i int) error {
		_, err := k.Put(ctx, fmt.Sprintf("k/%05d", i%1000), value, backend.PutOptions{Fence: f})
		return err
	})
}

// scheduleRepair sets the time of each node's next anti-entropy round.
func scheduleRepair(nodes []*Node, due time.Time) {
	for _, n := range nodes {
		n.repair.Reschedule(due)
	}
}

// BenchmarkGetHeld compares reads of unlocked keys with reads of keys that a session holds, which also read
// the session's register.
func BenchmarkGetHeld(b *testing.B) {
	nodes := openDiskRing(b)
	id := newSession(b, nodes[0], backend.SessionOptions{})
	for _, kind := range []string{"free", "held"} {
		keys := numberedKeys(kind+"/", 1000)
		if fill(b, nodes, keys); kind == "held" {
			holdKeys(b, nodes[0], id, keys)
		}
		b.Run(kind, func(b *testing.B) {
			runSerial(b, func(i int) error {
				_, err := nodes[0].Get(context.Background(), keys[i%1000], backend.GetOptions{})
				return err
			})
		})
	}
}

// BenchmarkLock locks and unlocks an uncontended key with an existing session.
func BenchmarkLock(b *testing.B) {
	nodes := openDiskRing(b)
	i := newInstance(nodes[0])
	defer i.keeper.Close()
	id := newSession(b, nodes[0], backend.SessionOptions{})
	runSerial(b, func(int) error {
		l, err := i.Lock(context.Background(), backend.LockOptions{Key: "lock", Session: id})
		if err != nil {
			return err
		}
		return l.Unlock(context.Background())
	})
}

// BenchmarkDestroy destroys a session that holds 5,000 keys. It reports the time until the call returns and
// the time until all members have released the keys.
func BenchmarkDestroy(b *testing.B) {
	nodes := openDiskRing(b)
	keys := numberedKeys("held/", 5000)
	for b.Loop() {
		id := newSession(b, nodes[0], backend.SessionOptions{LockDelay: backend.NoLockDelay})
		holdKeys(b, nodes[0], id, keys)
		began := time.Now()
		require.NoError(b, nodes[1].DestroySession(context.Background(), id))
		b.ReportMetric(time.Since(began).Seconds(), "s-to-return")
		eventually(b, func() bool { return keysReleased(b, nodes, id) }, "the session's keys are released")
		b.ReportMetric(time.Since(began).Seconds(), fmt.Sprintf("s-to-release-%d", len(keys)))
	}
}

// BenchmarkFence raises a fence after the previous holder has written many fenced keys.
func BenchmarkFence(b *testing.B) {
	for _, n := range []int{0, 10_000, 1_000_000} {
		b.Run(fmt.Sprintf("keys=%d", n), func(b *testing.B) {
			nodes := openDiskRing(b)
			l, _ := writeFencedKeys(b, nodes, n)
			k := newInstance(nodes[0])
			runSerial(b, func(int) error {
				if err := l.Unlock(b.Context()); err != nil {
					return err
				}
				var err error
				if l, err = k.Lock(b.Context(), backend.LockOptions{Key: "lock"}); err != nil {
					return err
				}
				return k.Fence(b.Context(), backend.FenceOf(l))
			})
		})
	}
}

// BenchmarkListBesideTransactions lists 100 folders that transactions keep rewriting, with and without
// values. One operation is one listing.
func BenchmarkListBesideTransactions(b *testing.B) {
	nodes := openMembers(b, 5, 5, func(_ int, cfg *Config) { cfg.Memory, cfg.DataDir = false, b.TempDir() })
	for _, n := range nodes {
		waitReady(b, n)
	}
	whole, commits := startFolderWriters(b, nodes[0], 100)
	for _, values := range []bool{false, true} {
		b.Run(fmt.Sprintf("values=%v", values), func(b *testing.B) {
			commits()
			start := time.Now()
			runSerial(b, func(int) error {
				res, err := nodes[0].List(context.Background(), backend.ListQuery{Values: values})
				if err == nil {
					err = whole(res)
				}
				return err
			})
			if took := commits(); len(took) > 0 {
				b.ReportMetric(float64(len(took))/time.Since(start).Seconds(), "txn/s")
				b.ReportMetric(float64(measure.Percentile(took, 50).Milliseconds()), "txn-p50-ms")
				b.ReportMetric(float64(slices.Max(took).Milliseconds()), "txn-max-ms")
			}
		})
	}
}
