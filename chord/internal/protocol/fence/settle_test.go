package fence

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// listingRing is a ring whose members have fenced cells. It records the keys that are settled.
type listingRing struct {
	*outageRing
	cells   map[ring.Node][]Held
	settled []string
}

func (r *listingRing) ListParts(member ring.Node, lock string, parts []int, after string) (Page, error) {
	page, err := r.outageRing.ListParts(member, lock, parts, after)
	page.Cells = r.cells[member]
	return page, err
}

func (r *listingRing) Settle(key string, _ register.FenceEntry) error {
	r.settled = append(r.settled, key)
	return nil
}

// A write that has reached only some owners could become visible after the fence, so Raise must settle its key. An
// owner without a fenced cell differs from one that has one.
func TestRaiseSettlesUnlessOwnersAgree(t *testing.T) {
	const owners, kinds = 3, 3 // no cell, or one of two
	conf := zonetest.Configuration(1, 1, 1)
	for combination := range kinds * kinds * kinds {
		r := &listingRing{outageRing: newOutageRing(conf, zonetest.Outage{}), cells: map[ring.Node][]Held{}}
		held := [owners]int{combination % kinds, combination / kinds % kinds, combination / kinds / kinds}
		for i, member := range conf.Nodes() {
			if held[i] != 0 {
				r.cells[member] = []Held{{Key: "k", Accepted: register.Ballot{Time: uint64(held[i]), Node: 1}}}
			}
		}
		var want []string
		if held[0] != held[1] || held[1] != held[2] {
			want = []string{"k"}
		}
		require.NoError(t, Raise(r, "lock", 7))
		require.Equal(t, want, r.settled, "the owners hold the ballots %v", held)
	}
}

// A member that has just returned lacks all that was written meanwhile. A takeover must not wait for that to be copied.
func TestRaiseLeavesOutMemberFarBehind(t *testing.T) {
	conf := zonetest.Configuration(1, 1, 1)
	members := conf.Nodes()
	for name, tc := range map[string]struct {
		missed      int
		down, by    []ring.Node
		settlesMost bool
	}{
		"a few writes":    {missed: maxBehind, by: members, settlesMost: true},
		"many writes":     {missed: 3 * maxBehind, by: members[:2]},
		"no other quorum": {missed: 3 * maxBehind, down: members[:1], by: members[1:], settlesMost: true},
	} {
		t.Run(name, func(t *testing.T) {
			var cells []Held
			for i := range tc.missed {
				cells = append(cells, Held{Key: fmt.Sprintf("k%06d", i), Accepted: register.Ballot{Time: 1, Node: 1}})
			}
			unfinished := Held{Key: "unfinished", Accepted: register.Ballot{Time: 2, Node: 1}}
			r := &listingRing{
				outageRing: newOutageRing(conf, zonetest.Outage{Down: tc.down}),
				cells:      map[ring.Node][]Held{members[0]: cells, members[1]: append(cells, unfinished)},
			}
			require.NoError(t, Raise(r, "lock", 7))
			e, err := Load(r, "lock")
			require.NoError(t, err)
			require.ElementsMatch(t, tc.by, e.By)
			require.Equal(t, tc.settlesMost, len(r.settled) > tc.missed/2)
			require.Equal(t, unfinished.Key, r.settled[len(r.settled)-1])
		})
	}
}
