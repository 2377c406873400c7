package docs_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// layoutRow matches a table row that begins with a layout such as 2+2+1.
var layoutRow = regexp.MustCompile(`(?m)^\| (\d+(?:\+\d+)+) \|.*$`)

// TestTopologies checks every layout in docs/plan.md against the placement.
func TestTopologies(t *testing.T) {
	rows := layoutRow.FindAllStringSubmatch(readFile(t, "plan.md"), -1)
	require.Greater(t, len(rows), 10, "layouts checked")
	for _, row := range rows {
		var sizes []int
		for field := range strings.SplitSeq(row[1], "+") {
			size, err := strconv.Atoi(field)
			require.NoError(t, err)
			sizes = append(sizes, size)
		}
		side := &layout(sizes, 0).New
		assert.Equal(t, fmt.Sprintf("| %s | %d | %s | %s | %s |", row[1], side.Copies(), tolerance(side), keysPerMember(sizes), keysPerMember(sizes[1:])), row[0])
	}
}

// TestSmallSiteWithOneToken checks the advice for the member at a small third site.
func TestSmallSiteWithOneToken(t *testing.T) {
	conf := layout([]int{4, 4, 1}, 0)
	small := &conf.New.Members[slices.IndexFunc(conf.New.Members, func(m ring.Member) bool { return m.Zone == "2" })]
	small.Tokens = 1
	placement, primary := ring.NewPlacement(conf), 0
	for key := range 1000 {
		owners := placement.Owners(strconv.Itoa(key))
		require.Contains(t, owners, *small)
		if owners[0] == *small {
			primary++
		}
	}
	require.Less(t, primary, 20, "keys of 1,000 whose primary it is")
}

// layout returns a ring with zones of the given sizes, named by their index. The seed determines the IDs.
func layout(sizes []int, seed int) *ring.Configuration {
	conf := &ring.Configuration{Level: ring.Level, New: ring.Side{Replicas: ring.MaxReplicas}}
	for zone, size := range sizes {
		for i := range size {
			name := fmt.Sprintf("%d-%d-%d", seed, zone, i)
			conf.New.Members = append(conf.New.Members, ring.Member{ID: ring.NodeID([]byte(name)), Name: name, Tokens: ring.DefaultTokens, Zone: strconv.Itoa(zone)})
		}
	}
	conf.Sort()
	return conf
}

// tolerance describes the failures that a healthy side survives.
func tolerance(side *ring.Side) string {
	all := func(ring.Member) bool { return true }
	members := "any member"
	if n := side.Margin(all); n != 1 {
		members = fmt.Sprintf("any %d members", n)
	}
	switch zones := side.Zones(); {
	case !slices.ContainsFunc(zones, func(z ring.Zone) bool { return !side.Tolerates(z.Members) }):
		return members + ", or any zone"
	case side.Tolerates(zones[len(zones)-1].Members):
		return members + ", or the smaller zone"
	}
	return members + ", but neither zone"
}

// keysPerMember returns the average share of the keys that a member stores, for each distinct zone size.
func keysPerMember(sizes []int) string {
	const rings = 4
	sum, members := map[int]float64{}, map[int]int{} // by zone size
	for seed := range rings {
		conf := layout(sizes, seed)
		shares := ring.NewPlacement(conf).Shares()
		for _, zone := range conf.New.Zones() {
			for _, m := range zone.Members {
				sum[len(zone.Members)] += shares[slices.Index(conf.New.Members, m)] * float64(conf.New.Copies())
				members[len(zone.Members)]++
			}
		}
	}
	var cells []string
	for _, size := range sizes {
		cells = append(cells, fmt.Sprintf("%.0f%%", 100*sum[size]/float64(members[size])))
	}
	return strings.Join(slices.Compact(cells), ", ")
}
