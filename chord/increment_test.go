package chord

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/backup/increment"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// replayed is a snapshot with its increments applied.
type replayed struct {
	keys map[string]string
	mark increment.Mark
}

func newReplayed(t *testing.T, n *Node) *replayed {
	first, err := n.Changes(within(t, testTimeout), backend.ChangesQuery{})
	require.NoError(t, err)
	r := &replayed{keys: map[string]string{}, mark: increment.Mark{Cursor: first.Cursor}}
	require.NoError(t, n.ReadInstant(within(t, testTimeout), func(at ringadmin.Instance) error {
		return at.Each("", true, func(e *ringadmin.InstantEntry) error {
			if !e.Fleeting {
				r.keys[e.Key] = string(e.Value)
			}
			return nil
		})
	}))
	return r
}

func (r *replayed) advance(t *testing.T, n *Node) error {
	inc, err := n.snapshot.ReadIncrement(within(t, 30*time.Second), n, r.mark)
	if err != nil {
		return err
	}
	for _, c := range inc.Changes {
		delete(r.keys, c.Key)
		if c.Entry != nil {
			r.keys[c.Key] = string(c.Entry.Value)
		}
	}
	r.mark = inc.Next
	return nil
}

// runWriters runs each step in a loop of its own, with a short pause, until stop is called.
func runWriters(t *testing.T, steps ...func(ctx context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	for _, step := range steps {
		loops.Go(func() {
			for core.Sleep(ctx, time.Millisecond+rand.N(time.Millisecond)) == nil {
				call, done := context.WithTimeout(ctx, 10*time.Second)
				step(call)
				done()
			}
		})
	}
	stop = func() {
		cancel()
		loops.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// moveUnit moves one unit between two accounts. A listing makes the transaction use intents.
func moveUnit(ctx context.Context, n *Node, intents bool) {
	var ops []backend.TxnOp
	for i, account := range rand.Perm(60)[:2] {
		op := backend.TxnOp{Verb: backend.VerbCAS, Key: fmt.Sprint("bank/", account)}
		e, err := n.Get(ctx, op.Key, backend.GetOptions{})
		if err != nil {
			return
		}
		balance := 0
		if e != nil {
			balance, _ = strconv.Atoi(string(e.Value))
			op.Index = e.ModifyIndex
		}
		op.Value = fmt.Append(nil, balance+2*i-1)
		ops = append(ops, op)
	}
	if intents {
		ops = append(ops, backend.TxnOp{Verb: backend.VerbGetTree, Key: "none/"})
	}
	_, _ = n.Txn(ctx, ops) // The balances add up either way.
}

// orderedWrite returns write i of a sequence that creates, overwrites and deletes keys.
func orderedWrite(i int) backend.TxnOp {
	switch i % 3 {
	case 0:
		return setOps(fmt.Sprint(i), fmt.Sprint("order/new/", i))[0]
	case 1:
		return setOps(fmt.Sprint(i), fmt.Sprint("order/hot/", i%4))[0]
	}
	return backend.TxnOp{Verb: backend.VerbDelete, Key: fmt.Sprint("order/new/", i-32)}
}

// requireExisted requires that the balances add up, and that the other keys are those after a number of the ordered
// writes between acknowledged and issued.
func (r *replayed) requireExisted(t *testing.T, acknowledged, issued int) {
	sum, got, want := 0, map[string]string{}, map[string]string{}
	for key, value := range r.keys {
		if strings.HasPrefix(key, "order/") {
			got[key] = value
			continue
		}
		balance, _ := strconv.Atoi(value)
		sum += balance
	}
	require.Zero(t, sum, "a transfer is torn")
	for i := 0; i < acknowledged || !maps.Equal(got, want); i++ {
		require.Less(t, i, issued, "no number of writes from %d on leads to %v", acknowledged, got)
		op := orderedWrite(i)
		delete(want, op.Key)
		if op.Verb == backend.VerbSet {
			want[op.Key] = string(op.Value)
		}
	}
}

func TestEveryIncrementHasExisted(t *testing.T) {
	t.Parallel()
	sizes, steps := []int{3, 7}, 60
	if testing.Short() {
		sizes, steps = sizes[:1], 20
	}
	for _, size := range sizes {
		ringtest.RunVirtual(t, fmt.Sprint(size, " members"), func(t *testing.T) {
			nodes := openRingWithLatency(t, size, 10*time.Millisecond, func(*Config) {})
			var isolated atomic.Bool
			ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
				return time.Millisecond + rand.N(15*time.Millisecond), !isolated.Load() || p.From != "m2" && p.To != "m2"
			})
			var acknowledged atomic.Int64
			writers := []func(context.Context){func(ctx context.Context) {
				_, err := nodes[rand.N(2)].Txn(ctx, []backend.TxnOp{orderedWrite(int(acknowledged.Load()))})
				if err == nil {
					acknowledged.Add(1)
				}
			}}
			for i := range 4 {
				writers = append(writers, func(ctx context.Context) { moveUnit(ctx, nodes[i%3], i%2 == 0) })
			}
			stop := runWriters(t, writers...)
			r, points := newReplayed(t, nodes[0]), 0
			for i := range steps {
				isolated.Store(i*5/steps == 1)
				if i == steps*3/5 {
					join(t, nodes[0], "new")
				}
				require.NoError(t, core.Sleep(t.Context(), rand.N(200*time.Millisecond)))
				before := int(acknowledged.Load())
				if r.advance(t, nodes[i%2]) == nil {
					points++
					r.requireExisted(t, before, int(acknowledged.Load())+1)
				}
			}
			require.Greater(t, points, steps*2/3)
			stop()
			require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
			whole := newReplayed(t, nodes[0])
			require.NoError(t, r.advance(t, nodes[0]))
			require.Equal(t, whole.keys, r.keys)
		})
	}
}

func TestIncrementHasADeletionWithoutItsTombstone(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRing(t, 3)
		put(t, nodes[0], "gone", "v")
		r := newReplayed(t, nodes[0])
		require.NoError(t, nodes[0].Delete(t.Context(), "gone", backend.DeleteOptions{}))
		put(t, nodes[0], "empty", "")
		require.NoError(t, core.Sleep(t.Context(), 5*time.Minute))
		for _, n := range nodes {
			require.Zero(t, ringtest.CountCells(t, n.core, "gone"))
		}
		require.NoError(t, r.advance(t, nodes[1]))
		require.Equal(t, map[string]string{"empty": ""}, r.keys)
	})
}

func TestIncrementsCostWritersLittle(t *testing.T) {
	t.Parallel()
	const interval, intervals = 5 * time.Second, 2
	for _, third := range []string{"healthy", "dead"} {
		ringtest.RunVirtual(t, third, func(t *testing.T) {
			nodes := openRingWithLatency(t, 3, 10*time.Millisecond, func(*Config) {})
			r := newReplayed(t, nodes[0])
			if third == "dead" {
				closeAndAwaitDead(t, nodes[0], nodes[2])
			}
			require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
			var done [2]atomic.Int64
			writer := func(i int, keys ...string) func(context.Context) {
				return func(ctx context.Context) {
					if _, err := nodes[1].Txn(ctx, setOps("v", keys...)); err == nil {
						done[i].Add(1)
					}
				}
			}
			runWriters(t, writer(0, "put"), writer(1, "first", "second"))
			count := func(save func()) [2]float64 {
				for range intervals {
					end := time.Now().Add(interval)
					save()
					require.NoError(t, core.Sleep(t.Context(), time.Until(end)))
				}
				return [2]float64{float64(done[0].Swap(0)), float64(done[1].Swap(0))}
			}
			without := count(func() {})
			with := count(func() { require.NoError(t, r.advance(t, nodes[0])) })
			t.Logf("puts and transactions: %v without increments, %v with them", without, with)
			require.GreaterOrEqual(t, with[0], 0.97*without[0], "puts")
			require.GreaterOrEqual(t, with[1], 0.97*without[1], "transactions")
		})
	}
}

func TestIncrementTrafficFollowsTheChanges(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRing(t, 3)
		suspendRepair(t, nodes)
		var sent atomic.Int64
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			sent.Add(int64(len(p.Data)))
			return ringtest.LinkDelay, true
		})
		measure := func() int64 {
			r := newReplayed(t, nodes[0])
			fill(t, nodes[:1], numberedKeys("changed/", 100))
			require.NoError(t, core.Sleep(t.Context(), time.Second))
			sent.Store(0)
			require.NoError(t, r.advance(t, nodes[0]))
			return sent.Load()
		}
		fill(t, nodes, numberedKeys("k/", 10))
		few := measure()
		ringtest.CloneCell(t, cores(nodes), "k/00000", 10_000)
		many := measure()
		t.Logf("an increment of 100 keys sends %d bytes beside 10 keys, and %d beside 10,000", few, many)
		require.Less(t, many, 2*few)
	})
}
