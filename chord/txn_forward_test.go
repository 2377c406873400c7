package chord

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/kv"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// messagesDuring returns how many messages the nodes send while f runs.
func messagesDuring(nodes []*Node, f func()) (sent float64) {
	for _, n := range nodes {
		sent -= float64(n.core.Mesh.Stats().FramesSent)
	}
	f()
	for _, n := range nodes {
		sent += float64(n.core.Mesh.Stats().FramesSent)
	}
	return sent
}

func openWithClientNode(t *testing.T) (members []*Node, client *Node) {
	members = openRingWithLatency(t, 3, time.Millisecond, func(cfg *Config) { cfg.GossipProfile = "lan" })
	client = openNode(t, Config{Name: "client", Role: RoleClient, GossipProfile: "lan", Seeds: []string{members[0].GossipAddr()}})
	waitReady(t, client)
	<-time.After(5 * time.Second)
	return members, client
}

func TestClientNodeAddsTwoMessagesToATransaction(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		const count = 100
		members, client := openWithClientNode(t)
		cost := func(n *Node) float64 {
			return messagesDuring(append(members, client), func() {
				for i := range count {
					_, err := n.Txn(t.Context(), setOps("v", fmt.Sprint(n.cfg.Name, i, "a"), fmt.Sprint(n.cfg.Name, i, "b")))
					require.NoError(t, err)
				}
			}) / count
		}
		require.Less(t, cost(client), cost(members[0])+2+1.5) // with a margin for background work

		begin := func() backend.Tx {
			tx, err := client.Begin(t.Context(), backend.TxOptions{})
			require.NoError(t, err)
			_, err = tx.Get(t.Context(), "a")
			require.NoError(t, err)
			require.NoError(t, tx.Put(t.Context(), "a", nil, backend.PutOptions{}))
			require.NoError(t, tx.Delete(t.Context(), "b", backend.DeleteOptions{}))
			return tx
		}
		first, second, began := begin(), begin(), time.Now()
		require.NoError(t, first.Commit(t.Context()))
		require.Less(t, time.Since(began), 6*time.Millisecond, "two round trips in virtual time")
		require.ErrorIs(t, second.Commit(t.Context()), backend.ErrTxnConflict)
	})
}

func TestForwardedTransactionWithoutAReplyIsUnknown(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		_, client := openWithClientNode(t)
		ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return time.Millisecond, false })
		_, err := client.Txn(context.Background(), setOps("v", "a", "b"))
		require.ErrorIs(t, err, backend.ErrUnknownOutcome)
	})
}

func TestForwardedTransactionOutlastsASuspicion(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		members, client := openWithClientNode(t)
		until := time.Now().Add(2 * time.Second)
		ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return max(time.Millisecond, time.Until(until)), true })
		time.AfterFunc(100*time.Millisecond, func() {
			for _, m := range members {
				client.core.Peers.OnGossip(gossip.Node{ID: m.core.ID, State: gossip.Suspect, Returning: true})
			}
		})
		_, err := client.Txn(within(t, testTimeout), setOps("v", "a", "b"))
		require.NoError(t, err)
	})
}

func TestMemberLosesOnlyOneForwardedTransaction(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		_, client := openWithClientNode(t)
		const value = "a value that one link drops"
		var first string
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			if p.From != "client" || !bytes.Contains(p.Data, []byte(value)) {
				return time.Millisecond, true
			}
			first = cmp.Or(first, p.To)
			return time.Millisecond, p.To != first
		})
		_, err := client.Txn(t.Context(), setOps(value, "a", "b"))
		require.ErrorIs(t, err, backend.ErrUnknownOutcome)
		<-time.After(10 * time.Second) // the connection is back
		_, err = client.Txn(t.Context(), setOps(value, "a", "b"))
		require.NoError(t, err)
	})
}

// It takes the other nodes seconds to learn that a disk hangs, and a stall is declared only after core.StallTime.
func TestForwardedTransactionAtAHangingDisk(t *testing.T) {
	for _, hungFor := range []time.Duration{0, 1500 * time.Millisecond} {
		ringtest.RunVirtual(t, hungFor.String(), func(t *testing.T) {
			members, client := openWithClientNode(t)
			group := client.core.State().Placement.Group("b")
			owners := slices.Clone(group.Owners())
			client.core.Peers.SortByDistance(owners)
			nearest := slices.IndexFunc(members, func(n *Node) bool { return n.core.ID.Node() == owners[0] })
			defer stallDisk(t, members[nearest])()
			<-time.After(hungFor)

			ctx := within(t, core.StallTime)
			_, err := client.Txn(ctx, setOps("v", "a", "b"))
			if hungFor == 0 && backend.CodeOf(err) == backend.UnknownOutcome { // the member may have begun the vote
				_, err = client.Txn(ctx, setOps("v", "a", "b"))
			}
			require.NoError(t, err)
		})
	}
}

func TestForwardedTransactionNeedsTheSameEpoch(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		members, client := openWithClientNode(t)
		req := &kv.TxnRequest{Epoch: client.core.State().Placement.Configuration().Epoch - 1, Ops: setOps("v", "a", "b")}
		require.ErrorContains(t, client.core.Mesh.Call(within(t, testTimeout), members[0].core.ID.Node(), core.CallTxn, req, nil), "epoch")
		require.Empty(t, listNames(t, client, backend.ListQuery{}))
	})
}

func TestRivalsTakeTurns(t *testing.T) {
	for _, callers := range []int{6, 60} {
		ringtest.RunVirtual(t, fmt.Sprint(callers), func(t *testing.T) {
			const count = 300
			members, _ := openWithClientNode(t)
			sent := messagesDuring(members, func() {
				var wg sync.WaitGroup
				for c := range callers {
					wg.Go(func() {
						for i := range count / callers {
							_, err := members[c%3].Txn(within(t, testTimeout), setOps("v", "popular", fmt.Sprint((c+i)%7)))
							assert.NoError(t, err)
						}
					})
				}
				wg.Wait()
			})
			t.Logf("%.1f messages per transaction", sent/count)
			require.Less(t, sent/count, 14.0)
		})
	}
}

// TestPopularKeysKeepTheirRate sets pairs of keys with a Zipf distribution, like the comparison with etcd. The
// transactions on the most popular key need a round trip each. Queues and lost votes must add little to that.
func TestPopularKeysKeepTheirRate(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		const count, callers, roundTrip = 1000, 50, 2 * time.Millisecond
		zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 0)), 1.1, 1, 999)
		txns := make(chan []backend.TxnOp, count)
		var least time.Duration
		for len(txns) < count {
			a, b := zipf.Uint64(), zipf.Uint64()
			if a == b {
				continue
			}
			if a == 0 || b == 0 {
				least += roundTrip
			}
			txns <- setOps("v", fmt.Sprint(a), fmt.Sprint(b))
		}
		close(txns)

		members := openRingWithLatency(t, 3, roundTrip/2, func(cfg *Config) { cfg.GossipProfile = "lan" })
		require.NoError(t, core.Sleep(t.Context(), 5*time.Second))
		began := time.Now()
		sent := messagesDuring(members, func() {
			var wg sync.WaitGroup
			for c := range callers {
				wg.Go(func() {
					for ops := range txns {
						_, err := members[c%3].Txn(within(t, testTimeout), ops)
						assert.NoError(t, err)
					}
				})
			}
			wg.Wait()
		})
		ratio := float64(time.Since(began)) / float64(least)
		t.Logf("%.2f times the round trips of the most popular key, and %.1f messages each", ratio, sent/count)
		require.Less(t, ratio, 1.5)
		require.Less(t, sent/count, 10.0)
	})
}
