package chord

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// busyReaders are the ways to read the prefix busy/. Each returns the number of keys.
var busyReaders = map[string]func(ctx context.Context, n *Node) (int, error){
	"names": func(ctx context.Context, n *Node) (int, error) {
		return countListed(n.List(ctx, backend.ListQuery{Prefix: "busy/"}))
	},
	"values": func(ctx context.Context, n *Node) (int, error) {
		return countListed(n.List(ctx, backend.ListQuery{Prefix: "busy/", Values: true}))
	},
	"get-tree": func(ctx context.Context, n *Node) (int, error) {
		res, err := n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbGetTree, Key: "busy/a"}, {Verb: backend.VerbGetTree, Key: "busy/b"}})
		if err != nil {
			return 0, err
		}
		return len(res.Results), nil
	},
	"Tx.List": func(ctx context.Context, n *Node) (int, error) {
		tx, err := n.Begin(ctx, backend.TxOptions{ReadOnly: true})
		if err != nil {
			return 0, err
		}
		defer func() { _ = tx.Rollback(ctx) }()
		return countListed(tx.List(ctx, backend.ListQuery{Prefix: "busy/"}))
	},
	"snapshot": func(ctx context.Context, n *Node) (keys int, err error) {
		err = n.ReadInstant(ctx, func(at ringadmin.Instance) error {
			return at.Each("busy/", true, func(*ringadmin.InstantEntry) error { keys++; return nil })
		})
		return keys, err
	},
}

func countListed(res *backend.ListResult, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return len(res.Items), nil
}

// openSlowRing opens a ring in virtual time, with a member for each of the longest sync times.
func openSlowRing(t *testing.T, oneWay time.Duration, syncs []time.Duration) []*Node {
	var slow atomic.Bool
	ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return oneWay, true })
	nodes := openMembers(t, len(syncs), len(syncs), func(i int, cfg *Config) {
		cfg.Memory, cfg.DataDir = false, "data"
		cfg.env.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if slow.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
				<-time.After(syncs[i] - rand.N(syncs[i]/4))
			}
			return nil
		}))
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	slow.Store(true)
	t.Cleanup(func() {
		slow.Store(false)
		<-time.After(time.Second) // the syncs in progress end
	})
	return nodes
}

// TestBusyPrefix checks that the readers and the writers of a prefix all finish within a number of steps, each
// of which is a round trip and a sync at a quorum.
func TestBusyPrefix(t *testing.T) {
	const ms, steps = time.Millisecond, 150
	for name, c := range map[string]struct {
		oneWay time.Duration
		syncs  []time.Duration
	}{
		"near":            {2 * ms, []time.Duration{16 * ms, 16 * ms, 16 * ms}},
		"two members":     {30 * ms, []time.Duration{ms, ms}},
		"far":             {150 * ms, []time.Duration{8 * ms, 8 * ms, 8 * ms}},
		"slow disks":      {ms, []time.Duration{700 * ms, 700 * ms, 700 * ms}},
		"one slow member": {5 * ms, []time.Duration{30 * ms, 30 * ms, 400 * ms}},
	} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes, step := openSlowRing(t, c.oneWay, c.syncs), 2*c.oneWay+c.syncs[0]
			keys := append(numberedKeys("busy/a", 4), numberedKeys("busy/b", 4)...)
			fill(t, nodes, keys)
			var stop atomic.Bool
			var writers sync.WaitGroup
			for i, key := range keys {
				writers.Go(func() {
					for !stop.Load() {
						_, err := nodes[i%len(nodes)].Put(within(t, steps*step), key, nil, backend.PutOptions{})
						if !assert.NoError(t, err) {
							return
						}
						<-time.After(rand.N(step))
					}
				})
			}
			read := func(way string, n *Node) {
				got, err := busyReaders[way](within(t, steps*step), n)
				if assert.NoError(t, err, "%s at %s", way, n.cfg.Name) {
					assert.Equal(t, len(keys), got, way)
				}
			}
			listings := []string{"values", "names", "Tx.List", "get-tree"}
			for _, way := range append(listings, "snapshot") {
				<-time.After(3 * step)
				read(way, nodes[0])
			}
			var readers sync.WaitGroup
			for i, way := range listings {
				<-time.After(step)
				readers.Go(func() { read(way, nodes[i%2]) })
			}
			readers.Wait()
			stop.Store(true)
			writers.Wait()
		})
	}
}
