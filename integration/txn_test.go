package integration

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// coordinatorKills is the number of coordinators killed, two at a time.
	coordinatorKills = 20
	// keysPerTxn is the number of keys that each of their transactions writes.
	keysPerTxn = 40
)

// killedTxn is a transaction whose coordinator is killed.
type killedTxn struct {
	r           *ring
	coordinator *cluster.Member
	prefix      string
	interactive bool
	// value is the current value of all its keys.
	value string
}

func (c *killedTxn) key(i int) string { return fmt.Sprintf("%s%d/%d", c.prefix, i%4, i) }

// write writes all keys in one transaction. It calls begins just before the commit.
func (c *killedTxn) write(ctx context.Context, at crew.Target, value string, begins func()) error {
	t := at.Backend.(backend.Transactional)
	if !c.interactive {
		var ops []backend.TxnOp
		for i := range keysPerTxn {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: c.key(i), Value: []byte(value)})
		}
		begins()
		_, err := t.Txn(ctx, ops)
		return err
	}
	tx, err := t.Begin(ctx, backend.TxOptions{})
	if err == nil {
		_, err = tx.List(ctx, backend.ListQuery{Prefix: c.prefix})
	}
	for i := range keysPerTxn {
		if err == nil {
			err = tx.Put(ctx, c.key(i), []byte(value), backend.PutOptions{})
		}
	}
	c.r.must(err)
	begins()
	return tx.Commit(ctx)
}

// readAll checks that all keys have the same value at a target. It returns that value, and a conditional
// write for each key.
func (c *killedTxn) readAll(ctx context.Context, at crew.Target) (string, []backend.TxnOp, error) {
	page, err := at.Backend.List(ctx, backend.ListQuery{Prefix: c.prefix, Values: true})
	if err != nil {
		return "", nil, err
	}
	require.Len(c.r.t, page.Items, keysPerTxn)
	var ops []backend.TxnOp
	for _, it := range page.Items {
		require.Equal(c.r.t, string(page.Items[0].Entry.Value), string(it.Entry.Value), "PARTIAL TRANSACTION: %s and %s differ at %s", page.Items[0].Name, it.Name, at.Name)
		ops = append(ops, backend.TxnOp{Verb: backend.VerbCAS, Key: it.Name, Index: it.Entry.ModifyIndex})
	}
	return string(page.Items[0].Entry.Value), ops, nil
}

// checkAtomic checks at a surviving member that the keys hold either all old or all new values, and then
// overwrites them. It returns the value found and how long the overwrite took to succeed.
func (c *killedTxn) checkAtomic(at crew.Target, wanted, next string) (found string, took time.Duration) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(c.r.ctx, testTimeout)
	defer cancel()
	c.r.must(process.Wait(ctx, "the keys of coordinator "+c.coordinator.Name+" to be writable at "+at.Name, func(ctx context.Context) error {
		value, ops, err := c.readAll(ctx, at)
		if err != nil {
			return err
		}
		require.Contains(c.r.t, []string{c.value, wanted}, value)
		for i := range ops {
			ops[i].Value = []byte(next)
		}
		if _, err = at.Backend.(backend.Transactional).Txn(ctx, ops); err == nil {
			found = value
		}
		return err
	}))
	return found, time.Since(start)
}

// TestKillCoordinator kills coordinators at random points of their transactions. The other members must
// never see a partial transaction, and no key may stay locked.
func TestKillCoordinator(t *testing.T) {
	t.Parallel()
	r := startRing(t)
	ctx, cancel := context.WithTimeout(context.Background(), 3*testTimeout)
	defer cancel()
	r.ctx = ctx
	rng := rand.New(rand.NewPCG(seed, 0))
	t.Logf("seed %d", seed)
	var all []*killedTxn
	for i, m := range r.Members {
		for _, interactive := range []bool{false, true} {
			all = append(all, &killedTxn{r: r, coordinator: m, prefix: fmt.Sprintf("coordinated/%d/%v/", i, interactive), interactive: interactive})
		}
	}
	var usual time.Duration // latency of an undisturbed transaction
	for _, c := range all {
		c.value = "at first"
		start := time.Now()
		r.must(c.write(ctx, r.targets(c.coordinator)[0], c.value, func() { start = time.Now() }))
		usual = max(usual, time.Since(start))
	}
	t.Logf("a transaction of %d keys takes up to %v", keysPerTxn, usual)
	done := map[string]int{}
	var longest time.Duration
	for round := range coordinatorKills / 2 {
		r.must(r.WaitAlive(ctx))
		one := all[(2*round)%len(all)]
		two := all[(2*round+3)%len(all)]
		survivors := slices.DeleteFunc(r.targets(), func(x crew.Target) bool {
			return x.Name == one.coordinator.Name || x.Name == two.coordinator.Name
		})
		require.Len(t, survivors, 3)
		victims := []*killedTxn{one, two}
		wanted, next := fmt.Sprint("wanted in round ", round), fmt.Sprint("after round ", round)
		ended := make([]chan error, 2)
		for i, c := range victims {
			ended[i] = make(chan error, 1)
			begins := make(chan struct{})
			at := r.targets(c.coordinator)[0]
			go func() { ended[i] <- c.write(ctx, at, wanted, func() { close(begins) }) }()
			<-begins
			wait := time.Duration(rng.Int64N(int64(usual)))
			time.Sleep(wait)
			r.must(c.coordinator.Kill())
		}
		for i, c := range victims {
			err := <-ended[i]
			found, took := c.checkAtomic(survivors[rng.IntN(len(survivors))], wanted, next)
			longest = max(longest, took)
			outcome := "aborted"
			if found == wanted {
				outcome = "committed"
			}
			switch code := backend.CodeOf(err); {
			case err == nil:
				require.Equal(t, wanted, found, "LOST: the transaction was acknowledged")
				outcome += ", acknowledged"
			case code == backend.UnknownOutcome:
				outcome += ", indeterminate"
			default:
				require.True(t, code == backend.TxnConflict || crew.Nothing(code), "%v", err)
				require.Equal(t, c.value, found, "the transaction was reported to have no effect: %v", err)
			}
			done[outcome]++
			c.value = next
			r.must(c.coordinator.Start())
		}
	}
	r.must(r.WaitAlive(ctx))
	for _, c := range all {
		for _, at := range r.targets() {
			value, _, err := c.readAll(ctx, at)
			r.must(err)
			require.Equal(t, c.value, value)
		}
	}
	t.Logf("%d coordinators killed: %v; all keys were writable again within %v", coordinatorKills, done, longest.Round(time.Millisecond))
}

// TestLargestTransaction checks that 128 operations and 8 MiB are accepted, and that a transaction beyond
// either limit is rejected before it writes anything.
func TestLargestTransaction(t *testing.T) {
	t.Parallel()
	r := startRing(t, func(c *cluster.Config) { c.Members = 3 })
	at := r.targets()[1]
	do := at.Backend.(backend.Transactional)
	sets := func(prefix string, n, size int) (ops []backend.TxnOp) {
		for i := range n {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: fmt.Sprint(prefix, i), Value: bytes.Repeat([]byte("x"), size)})
		}
		return ops
	}
	count := func(prefix string) int {
		page, err := r.targets()[2].Backend.List(r.ctx, backend.ListQuery{Prefix: prefix})
		r.must(err)
		return len(page.Items)
	}
	for _, tc := range []struct {
		prefix  string
		n, size int
		want    error
	}{
		{"most/", backend.MaxTxnOps, 10, nil},
		{"more/", backend.MaxTxnOps + 1, 10, backend.ErrTooLarge},
		{"largest/", 16, backend.MaxTxnSize / 16, nil},
		{"larger/", 17, backend.MaxTxnSize / 16, backend.ErrTooLarge},
	} {
		_, err := do.Txn(r.ctx, sets(tc.prefix, tc.n, tc.size))
		if tc.want == nil {
			r.must(err)
			require.Equal(t, tc.n, count(tc.prefix))
			continue
		}
		require.ErrorIs(t, err, tc.want)
		require.Zero(t, count(tc.prefix))
		t.Log(err)
	}
	tx, err := do.Begin(r.ctx, backend.TxOptions{})
	r.must(err)
	for i := range 8 * backend.MaxTxnOps {
		r.must(tx.Put(r.ctx, fmt.Sprint("interactive/", i), nil, backend.PutOptions{}))
	}
	r.must(tx.Commit(r.ctx))
	require.Equal(t, 8*backend.MaxTxnOps, count("interactive/"))
}
