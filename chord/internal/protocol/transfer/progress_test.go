package transfer

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A node stops pacing its copy when Progress.Part reaches 1, so that must happen neither early nor never.

func TestProgressWhenPagesEndAtDifferentKeys(t *testing.T) {
	d := newDistant(1)
	require.NoError(t, Copy(d, d.p, d.self(), Progress{}))
	require.NotEmpty(t, d.reached)
	for _, p := range d.reached {
		copied, err := strconv.ParseFloat(p.After[1:], 64)
		require.NoError(t, err)
		require.InDelta(t, copied/distantKeys, p.Part, 0.05, "after %s", p.After)
	}
}

// overestimating is a ring whose members all claim to hold distantKeys.
type overestimating struct{ *distant }

func (overestimating) Handshake(ring.Node) (bound, keys uint64, err error) {
	return 99, distantKeys, nil
}

func TestProgressWhenOnlyOneSourceGrows(t *testing.T) {
	d := newDistant(1)
	growing := ring.NodeID([]byte{0}).Node()
	for i := range distantKeys {
		d.held[growing] = append(d.held[growing], fmt.Sprintf("new%05d", i))
	}
	require.NoError(t, Copy(overestimating{d}, d.p, d.self(), Progress{}))
	require.Equal(t, 1.0, d.reached[len(d.reached)-1].Part)
}
