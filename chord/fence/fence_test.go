package fence

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/zonetest"
)

// A failed attempt leaves its token in the register. A retry must still install the fence and seal it.
func TestRaiseAfterFailedAttempt(t *testing.T) {
	conf := zonetest.Configuration(3, 3, 3)
	r := newOutageRing(conf, zonetest.Outage{Down: conf.Nodes()[1:]})
	for range 2 {
		require.ErrorContains(t, Raise(r, "lock", 7), "only 1 of 9 members installed the fence")
	}

	r.Outage = zonetest.Outage{}
	require.NoError(t, Raise(r, "lock", 7))
	e, err := Load(r, "lock")
	require.NoError(t, err)
	require.EqualValues(t, 7, e.Sealed.Token)
	require.ElementsMatch(t, conf.Nodes(), e.By)
}
