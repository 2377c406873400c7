package mesh

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A node without a base level works at the level of whichever ring it enters, even after it has connected.
func TestPeerThatEntersARingBelowTheBaseLevelIsRefused(t *testing.T) {
	for name, ringLevel := range map[string]int{"below": 4, "at": 5} {
		t.Run(name, func(t *testing.T) {
			var log logBuffer
			upgraded, joining := testConfig("upgraded"), testConfig("joining")
			upgraded.RingID, upgraded.Epoch, upgraded.BaseLevel, upgraded.Level = "", 0, 5, 5
			joining.RingID, joining.Epoch, joining.Level, joining.RingLevel, joining.Logger = "", 0, 5, 1, log.logger()
			a, b := newMesh(t, upgraded), newMesh(t, joining)
			b.HandlePeers([]Peer{a.self()})
			eventually(t, func() bool { return a.Connected(b.node) }, "the nodes connect")

			a.SetLevel(ringLevel)
			if ringLevel == 5 {
				require.True(t, a.Connected(b.node))
				return
			}
			eventually(t, func() bool { return contains(log.String(), "dial failed", "works below ring level 5") }, "the refusal")
			require.False(t, a.Connected(b.node))
		})
	}
}
