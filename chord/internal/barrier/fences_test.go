package barrier_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

var (
	testFence = register.FenceEntry{Key: "lock", Try: register.Attempt{Token: 7, Number: 1}}
	testTable = fencing.Table{register.AppendFenceEntry(nil, &testFence)}
)

func (m *member) learnFence() { assert.NoError(m.t, m.fencing.MergeTable(testTable)) }

func (m *member) requireFencedShards() {
	for _, d := range m.Replica.Drivers() {
		var known register.FenceEntry
		d.ApplyAndWait(func(shard *register.Shard, _ register.Now) { known = shard.FenceOf(testFence.Key) })
		require.Equal(m.t, testFence, known)
	}
}

// requireFenced checks that the member enforces testFence, now and after a restart.
func (m *member) requireFenced() {
	m.requireFencedShards()
	require.Contains(m.t, m.afterPowerLoss().Fences(), testFence)
}

func storesFence(t *testing.T, r request) {
	m := openMember(t)
	require.NoError(t, m.ask(m.ctx, r))
	m.requireFenced()
}

func fenceAwaitsAccepts(t *testing.T) {
	m := openMember(t)
	resume := m.holdCommits()
	m.beginWrite()
	m.requireWaits(func(ctx context.Context) error { return m.ask(ctx, installFence) })
	resume()
	require.NoError(t, m.ask(m.ctx, installFence))
	require.True(t, hasKey(t, m.afterPowerLoss()))
}

// One shard learns of the drop before the fencer does, as it would from a message.
func dropIsDurable(t *testing.T) {
	m := openMember(t)
	drop := register.FenceDrop{}.Begin("lock", 7).End(9).Entry()
	m.Replica.Driver(testKey).ApplyAndWait(func(shard *register.Shard, now register.Now) { shard.Fence(now, []register.FenceEntry{drop}) })
	require.Contains(t, m.afterPowerLoss().Fences(), drop)
}

// There is no cell to copy.
func pagesCarryFences(t *testing.T) {
	a, b := openPair(t)
	a.learnFence()
	copyKeys(a, b)
	b.requireFenced()
}

// The source learns the fence after its last page.
func cellsCarryFences(t *testing.T) {
	a, b := openPair(t)
	a.write()
	b.beforeFetch = a.learnFence
	b.beforeAdopt = func() { assert.Contains(t, b.Core.Store.Fences(), testFence) }
	copyKeys(a, b)
	b.requireFenced()
}

func repairCarriesFences(t *testing.T) {
	a, b := openPair(t)
	a.write()
	a.learnFence()
	_, _, err := a.repair.CopyKeys(a.ctx, a.conf().Epoch, a.Core.ID.Node(), b.Core.ID.Node(), []string{testKey}, rate.NewLimiter(rate.Inf, 1<<20))
	require.NoError(t, err)
	b.requireFenced()
}

// Each member has a fence that the other lacks.
func digestsCarryFences(t *testing.T) {
	a, b := openPair(t)
	other := register.FenceEntry{Key: "other", Try: testFence.Try}
	a.learnFence()
	require.NoError(t, b.fencing.Learn([]register.FenceEntry{other}))
	require.NoError(t, ringtest.CompareAll(a.repair.NewComparison(a.ctx, b.Core.ID)))
	b.requireFenced()
	require.Contains(t, a.Core.Store.Fences(), other)
}

func revertLearnsFences(t *testing.T) {
	m := openMember(t)
	require.NoError(t, m.fencing.RevertDead(m.ctx, testTable))
	m.requireFenced()
}
