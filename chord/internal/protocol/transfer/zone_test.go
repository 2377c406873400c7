package transfer

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// zonedFake is a fake whose members hold only the keys that they own in Old, and from which a member that
// joins zone c copies.
type zonedFake struct {
	*fake
	old    *ring.Placement
	joiner ring.Node
	sent   map[ring.Node]int // number of cells, by source
}

func newZonedFake(old *ring.Configuration, down []ring.Node) *zonedFake {
	joiner := zonetest.Member("c", 99)
	conf := *old
	conf.Old, conf.New.Members = &old.New, append(slices.Clone(old.New.Members), joiner)
	conf.Sort()
	f := &zonedFake{fake: newFake(1), old: ring.NewPlacement(old), joiner: joiner.ID.Node(), sent: map[ring.Node]int{}}
	f.p, f.stop = ring.NewPlacement(&conf), 0
	f.keys = slices.DeleteFunc(f.keys[:200], func(key string) bool {
		g := f.p.Group(key)
		return g.Index(f.joiner) < 0
	})
	for _, m := range down {
		f.away[m] = true
	}
	return f
}

func (f *zonedFake) Page(m ring.Node, after string, timeout time.Duration) (Page, error) {
	p, err := f.fake.Page(m, after, timeout)
	p.Notes = slices.DeleteFunc(p.Notes, func(n Note) bool {
		g := f.old.Group(n.Key)
		return g.Index(m) < 0
	})
	for i := range p.Notes {
		p.Notes[i].Accepted = f.cell().Accepted
	}
	return p, err
}

func (f *zonedFake) Cells(m ring.Node, keys []string) ([]*register.Cell, error) {
	cells, err := f.fake.Cells(m, keys)
	f.sent[m] += len(cells)
	return cells, err
}

func TestCopyWithZoneDown(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		f := newZonedFake(conf, o.Down)
		err := Copy(f, f.p, f.joiner, Progress{})
		if !o.Tolerated {
			require.ErrorIs(t, err, errAway)
			require.Empty(t, f.has)
			return
		}
		require.NoError(t, err)
		require.Len(t, f.has, len(f.keys))
		require.Equal(t, len(f.keys), f.chosen)
	})
}

func TestForcedCopyNeedsEveryZone(t *testing.T) {
	conf := zonetest.Configuration(3, 3, 3)
	conf.Forced = true
	f := newZonedFake(conf, zonetest.Nodes(conf, "a")[:1])
	require.ErrorIs(t, Copy(f, f.p, f.joiner, Progress{}), errAway)
}

func TestCopyPrefersOwnZone(t *testing.T) {
	conf := zonetest.Configuration(3, 3, 3)
	f := newZonedFake(conf, nil)
	require.NoError(t, Copy(f, f.p, f.joiner, Progress{}))
	fromZone := 0
	for _, m := range zonetest.Nodes(conf, "c") {
		fromZone += f.sent[m]
	}
	require.Equal(t, len(f.keys), fromZone)
}
