package cut

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// pausing is a ring in which the given members pause, and stay paused.
type pausing struct {
	by             *ring.Placement
	paused, stayed []ring.Node
}

func (p pausing) Placement() *ring.Placement { return p.by }

func (p pausing) Pause() []ring.Node { return slices.Clone(p.paused) }

func (p pausing) Resume() []ring.Node { return p.stayed }

func TestPauseWithZoneDown(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		for _, paused := range [][]ring.Node{o.Up(conf), conf.Nodes()} { // down before the pause, or during it
			kept, err := PauseAll(pausing{ring.NewPlacement(conf), paused, o.Up(conf)})
			if !o.Tolerated {
				require.ErrorIs(t, err, ErrNotPaused)
				continue
			}
			require.NoError(t, err)
			require.Equal(t, o.Up(conf), kept)
		}
	})
}

func newViews(conf *ring.Configuration) *views {
	v := &views{by: ring.NewPlacement(conf), rnd: rand.New(rand.NewPCG(1, 0)), left: map[ring.Node]int{}, asked: map[ring.Node]bool{}}
	for i := range 60 {
		v.keys = append(v.keys, fmt.Sprintf("k%03d", i))
	}
	return v
}

func readKeys(x *Reader) (keys []string, err error) {
	err = x.Each("k", true, func(it *Item) error {
		keys = append(keys, string(it.Value.Data))
		return nil
	})
	return keys, err
}

// TestZoneLostDuringRead loses the preferred zone after its first page.
func TestZoneLostDuringRead(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		v := newViews(conf)
		x, err := Begin(v, slices.Concat(o.Down, o.Up(conf)))
		require.NoError(t, err)
		for _, m := range o.Down {
			v.left[m] = 1
		}
		keys, err := readKeys(x)
		if !o.Tolerated {
			require.ErrorIs(t, err, ErrViewsLost)
			return
		}
		require.NoError(t, err)
		require.Equal(t, v.keys, keys)
	})
}

func TestLastZoneIsNotRead(t *testing.T) {
	conf := zonetest.Configuration(3, 3, 3)
	a, b, c := zonetest.Nodes(conf, "a"), zonetest.Nodes(conf, "b"), zonetest.Nodes(conf, "c")
	v := newViews(conf)
	x, err := Begin(v, []ring.Node{b[0], c[0], a[0], a[1], b[1], a[2], c[1], c[2], b[2]})
	require.NoError(t, err)
	keys, err := readKeys(x)
	require.NoError(t, err)
	require.Equal(t, v.keys, keys)
	require.ElementsMatch(t, slices.Concat(b, c), slices.Collect(maps.Keys(v.asked)))
}

func TestCoveringPrefixOfLargeRing(t *testing.T) {
	conf := zonetest.Configuration(340, 340, 340)
	require.Equal(t, 680, coveringPrefix(conf, groupByZone(conf, conf.Nodes())))
}
