package transfer

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// distant is a ring of eight members with five replicas, from which one is removed. Each member holds
// different keys, so their pages end at different keys. It counts the round trips in a row.
type distant struct {
	*fake
	held  map[ring.Node][]string
	trips int
}

const distantKeys, distantPageKeys = 8000, 200

func newDistant(lanes int) *distant {
	conf := &ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: 2, Level: 1, Old: &ring.Side{Replicas: 5}, New: ring.Side{Replicas: 5}}
	for i := range 8 {
		m := ring.Member{ID: ring.NodeID([]byte{byte(i)}), Name: fmt.Sprint(i), Tokens: ring.DefaultTokens}
		if conf.Old.Members = append(conf.Old.Members, m); i < 7 {
			conf.New.Members = append(conf.New.Members, m)
		}
	}
	conf.Sort()
	d := &distant{fake: newFake(0), held: map[ring.Node][]string{}}
	d.p, d.lanes, d.keys = ring.NewPlacement(conf), lanes, nil
	before := ring.NewPlacement(&ring.Configuration{RingID: conf.RingID, Epoch: 1, Level: 1, New: *conf.Old})
	for i := range distantKeys {
		key := fmt.Sprintf("k%05d", i)
		g := before.Group(key)
		for _, o := range g.Owners() {
			if d.held[o] = append(d.held[o], key); o == d.self() {
				d.has[key] = d.cell()
			}
		}
		if d.owns(key) {
			d.keys = append(d.keys, key)
		}
	}
	return d
}

func (d *distant) owns(key string) bool { return d.p.OwnsNew(ring.NodeID([]byte{5}), key) }

func (d *distant) Handshake(m ring.Node) (bound, keys uint64, err error) {
	d.trips++
	return 99, uint64(len(d.held[m])), nil
}

func (d *distant) Page(m ring.Node, after string, _ time.Duration) (Page, error) {
	d.trips++
	from, found := slices.BinarySearch(d.held[m], after)
	if found {
		from++
	}
	rest := d.held[m][from:]
	p := Page{Next: after, More: len(rest) > distantPageKeys}
	for _, key := range rest[:min(len(rest), distantPageKeys)] {
		if p.Next, p.Scanned = key, p.Scanned+1; d.owns(key) {
			p.Notes = append(p.Notes, Note{key, d.cell().Accepted})
		}
	}
	return p, nil
}

func (d *distant) Cells(_ ring.Node, keys []string) ([]*register.Cell, error) {
	d.trips++
	return slices.Repeat([]*register.Cell{new(d.cell())}, len(keys)), nil
}

// Each counts the trips of the longest call.
func (d *distant) Each(n int, do func(i int)) {
	began, ended := d.trips, d.trips
	for i := range n {
		d.trips = began
		do(i)
		ended = max(ended, d.trips)
	}
	d.trips = ended
}

// TestRoundTripsInARow checks that a copy with several lanes takes about one round trip for each page of the
// largest source, however many sources there are.
func TestRoundTripsInARow(t *testing.T) {
	d := newDistant(8)
	missing := len(d.keys) - len(d.has)
	require.NoError(t, Copy(d, d.p, d.self(), Progress{}))
	require.Len(t, d.has, len(d.keys))
	require.Equal(t, missing, d.chosen)
	pages := 0
	for _, keys := range d.held {
		pages = max(pages, len(keys)/distantPageKeys+1)
	}
	t.Logf("%d round trips for %d pages", d.trips, pages)
	require.LessOrEqual(t, d.trips, pages+4)
}
