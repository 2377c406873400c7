package barrier_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/register"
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
