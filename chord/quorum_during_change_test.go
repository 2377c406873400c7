package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// The ring is removing two members that are down when a third fails. Only the old side of that change lacks a quorum.
func TestQuorumLostDuringAChangeNamesTheRemedy(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		copies := startCopies(t, nil, 5, func(*Config) {})
		awaitCopies(t, copies)
		survivor := copies[0].Node()
		isJoint := func() bool { return survivor.core.State().Placement.Configuration().Joint() }
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			return ringtest.LinkDelay, !isJoint() || p.From != "copy2" && p.To != "copy2"
		})
		require.NoError(t, copies[3].Close())
		require.NoError(t, copies[4].Close())
		require.NoError(t, core.Sleep(t.Context(), time.Minute))
		require.True(t, isJoint())
		require.Regexp(t, `quorum lost for all keys; members down: copy2, copy3, copy4\. .* see remove -force`, problems(t, survivor))
	})
}
