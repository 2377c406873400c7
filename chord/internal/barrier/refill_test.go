package barrier_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

func (m *member) raiseFloor(ctx context.Context, bound uint64) error {
	_, err := call[struct{}](ctx, m, core.CallFloor, &repair.FloorRequest{Epoch: m.conf().Epoch, Bound: bound})
	return err
}

// The promise must precede the wait for votes. Otherwise a vote at a lost ballot could open after the wait.
func floorIsPromised(t *testing.T) {
	m, now := openMember(t), register.Timestamp(time.Now())
	var promised uint64
	m.closeVotes = func(uint64, string) error {
		promised = boundOf(m.Replica)
		return nil
	}
	require.NoError(t, m.raiseFloor(m.ctx, now))
	require.GreaterOrEqual(t, promised, now)
}

func floorAwaitsAccepts(t *testing.T) {
	m := openMember(t)
	m.hideShards.Store(true)
	defer m.holdCommits()()
	m.beginWrite()
	m.requireWaits(func(ctx context.Context) error { return m.raiseFloor(ctx, 0) })
}

// openWithoutGoodCopy returns two members of three. One cannot read testKey, and the other has missed it. The third,
// which may have completed the quorum of that write, is down.
func openWithoutGoodCopy(t *testing.T) (damaged, behind *member) {
	members := openNodes(t, ringtest.Options{Members: 3}, func(m *member) {
		if m.Core.Name == "m0" {
			m.damageDisk()
		}
	})
	require.NoError(t, members[2].Close())
	return members[0], members[1]
}

func (m *member) requireUnavailable(key string) {
	_, err := m.Replica.ReadCommitted(ringtest.Within(m.t, 5*time.Second), key, false)
	require.ErrorIs(m.t, err, backend.ErrNoQuorum, "a key that may have been acknowledged is reported as absent")
}

func unreadableIsNotAbsent(t *testing.T) {
	_, behind := openWithoutGoodCopy(t)
	behind.requireUnavailable(testKey)
}

func refillAwaitsOtherCopy(t *testing.T) {
	damaged, behind := openWithoutGoodCopy(t)
	damaged.repair.Start()
	tried := func() bool { return damaged.repair.DamageProblem() != "" || !damaged.Core.Damaged() }
	ringtest.Eventually(t, tried, "the first refill ends")
	behind.requireUnavailable(testKey)
	require.Contains(t, damaged.repair.DamageProblem(), "it needs the copies of m2")
}

func refillTakesNoOlderValue(t *testing.T) {
	damaged, behind := openWithoutGoodCopy(t)
	older := newCell()
	older.Accepted.Time = register.Timestamp(time.Now().Add(-time.Minute))
	older.Value.Lineage = []register.Past{{Write: older.Accepted, Op: older.Accepted}}
	ringtest.WriteCells(t, behind.Core, []register.Write{{Key: testKey, Cell: older}})
	damaged.requireUnavailable(testKey)
}
