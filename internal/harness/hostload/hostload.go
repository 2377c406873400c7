// Package hostload is a workload for backend.Modify, Follow and Lead. Each of its hosts increments one counter, follows
// all keys, and campaigns to be the leader, which writes with its fence. A test injects faults meanwhile.
//
// Package judge checks the history of the increments and of the leaders' writes. The workload waits only on timers and
// channels, so it also runs in virtual time.
//
// This package serves the project's own tests, and is not for users.
package hostload

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

const (
	prefix     = "load/"
	counterKey = prefix + "counter"
	ledgerKey  = prefix + "ledger"
	lockKey    = prefix + "leader"
	// churnKeys is the number of further keys, which the hosts create and delete.
	churnKeys = 8

	// think is a host's pause between two writes.
	think = 50 * time.Millisecond
	// patience bounds each wait for progress. It allows for a very busy machine.
	patience = 2 * time.Minute
)

// A Load is a running workload.
type Load struct {
	t       testing.TB
	history *judge.History
	// writing is canceled by Check. The hosts then only follow.
	writing     context.Context
	stopWriting context.CancelFunc
	writers     sync.WaitGroup

	mu sync.Mutex
	// clients numbers the clients of the history.
	clients int
	hosts   map[*Host]bool // true while it runs
	// leader is the host of the newest term that has completed a write, and token that term's.
	leader *Host
	token  uint64
	// acknowledged and unknown count the increments by their outcome, and ledgerWrites the leaders' completed writes.
	acknowledged, unknown, ledgerWrites int
}

// New returns a workload without hosts. They stop when the test ends.
func New(t testing.TB) *Load {
	l := &Load{t: t, history: judge.NewHistory(), hosts: map[*Host]bool{}}
	l.writing, l.stopWriting = context.WithCancel(t.Context())
	return l
}

// AwaitProgress waits until each of the hosts has completed an increment and seen it through Follow, and one of them has
// written as the leader.
func (l *Load) AwaitProgress(hosts ...*Host) {
	l.t.Helper()
	l.mu.Lock()
	before := l.ledgerWrites
	l.mu.Unlock()
	for _, h := range hosts {
		l.mu.Lock()
		earlier := h.counted
		l.mu.Unlock()
		var counted int
		l.await(h.name+" increments the counter", func() bool {
			counted = h.counted
			return counted > earlier
		})
		l.await(h.name+" sees its increment", func() bool { return countOf(h.copy[counterKey]) >= counted })
	}
	l.await("a leader writes", func() bool { return l.ledgerWrites > before && slices.Contains(hosts, l.leader) })
}

// Leader waits until a host other than former leads, and returns it. former may be nil.
func (l *Load) Leader(former *Host) (leader *Host) {
	l.t.Helper()
	l.await("a new leader writes", func() bool {
		leader = l.leader
		return leader != nil && leader != former
	})
	return leader
}

// await waits until a condition holds. It calls holds with mu held.
func (l *Load) await(what string, holds func() bool) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	for {
		l.mu.Lock()
		done := holds()
		l.mu.Unlock()
		if done {
			return
		}
		if sleep.For(ctx, 5*time.Millisecond) != nil {
			l.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// Check ends the writes, and checks the history, the counter and the copies of all running hosts against b. All faults
// must have been healed.
func (l *Load) Check(b backend.Backend) {
	l.t.Helper()
	l.stopWriting()
	l.writers.Wait()
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	for _, key := range []string{counterKey, ledgerKey} {
		op := judge.Operation{Client: l.newClient(), Kind: judge.Get, Key: key, Call: l.history.Now(), Outcome: judge.Done}
		value, err := backend.GetOr(ctx, b, key, nil)
		require.NoError(l.t, err)
		op.Value, op.Return = string(value), l.history.Now()
		l.history.Add(op)
	}
	require.NoError(l.t, judge.Check(l.history.Operations()))

	counter, err := b.Get(ctx, counterKey, backend.GetOptions{})
	require.NoError(l.t, err)
	require.GreaterOrEqual(l.t, countOf(counter), l.acknowledged, "an increment was lost")
	require.LessOrEqual(l.t, countOf(counter), l.acknowledged+l.unknown, "an increment was repeated")
	l.t.Logf("the counter is %d after %d increments, and %d with an unknown outcome", countOf(counter), l.acknowledged, l.unknown)

	for h, isRunning := range l.hosts {
		if isRunning {
			l.awaitCopy(ctx, h, b)
		}
	}
}

// awaitCopy waits until a host's copy equals the store. A write with an unknown outcome, or the end of a session, may
// still change the store, so it reads that again each time.
func (l *Load) awaitCopy(ctx context.Context, h *Host, b backend.Backend) {
	l.t.Helper()
	for {
		want := map[string]*backend.Entry{}
		for e, err := range backend.Items(ctx, b, prefix) {
			require.NoError(l.t, err)
			want[e.Key] = e
		}
		l.mu.Lock()
		have := maps.Clone(h.copy)
		l.mu.Unlock()
		if maps.EqualFunc(want, have, func(a, b *backend.Entry) bool { return fmt.Sprint(*a) == fmt.Sprint(*b) }) {
			return
		}
		if sleep.For(ctx, think) != nil {
			require.Equal(l.t, want, have, "the copy of %s", h.name)
		}
	}
}

func (l *Load) newClient() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clients++
	return l.clients - 1
}

// countOf returns the number with which the counter's value begins.
func countOf(e *backend.Entry) (count int) {
	if e != nil {
		_, _ = fmt.Sscan(string(e.Value), &count) // Only the hosts write it.
	}
	return count
}
