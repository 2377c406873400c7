package integration

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	placing "github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestZonesAreAdoptedInOneChange gives a ring of six members the zones 3+2+1 in one rolling restart, under load. The
// ring must adopt them in exactly one change, and then survive the loss of its largest zone, which is half
// of its members.
func TestZonesAreAdoptedInOneChange(t *testing.T) {
	zones := []string{"east", "west", "east", "north", "west", "east"}
	r := startZoneRing(t, func(c *cluster.Config) { c.Members = len(zones) })
	keys := &spread{r: r}
	keys.rewrite("without zones", r.Members)
	before := r.awaitRing(r.Members, nil)
	require.NotZero(t, r.keysOverCap(zones), "the layout must make keys move")
	l := r.startLightLoad(r.Members)

	for i, m := range r.Members {
		require.Equal(t, before.Epoch, r.awaitRing(r.Members, nil).Epoch, "the ring must not change before the last member has restarted")
		r.must(m.Stop())
		m.Zone = zones[i]
		r.must(m.Restart(r.ctx))
		r.must(r.WaitAlive(r.ctx))
		if i == len(zones)/2 {
			keys.rewrite("partly restarted", r.Members)
		}
	}
	r.awaitMargin(r.Members, 2, true)
	after := r.awaitRing(r.Members, nil)
	require.Equal(t, before.Epoch+2, after.Epoch, "one change takes two epochs")
	require.Zero(t, r.keysOverCap(zones))

	dead, survivors := cluster.SplitZone(r.Members, "east")
	for _, m := range dead {
		r.must(m.Kill())
	}
	r.requireService(keys, "without east", survivors)
	r.must(survivors[0].Stop())
	r.must(survivors[0].Restart(r.ctx)) // although no majority of the members is up
	r.awaitOutage("east", survivors)
	report := l.Stop()
	t.Log(report)
	r.checkAt(report, survivors)
}

// keysOverCap counts the keys of a spread that have a majority of their owners in one zone, given the zone of
// each member.
func (r *ring) keysOverCap(zones []string) (over int) {
	r.t.Helper()
	zoneOf := map[string]string{}
	for i, m := range r.Members {
		zoneOf[m.Name] = zones[i]
	}
	for i := range spreadKeys {
		var where *ringadmin.Location
		r.must(r.retry("the owners of "+spreadKey(i), func(ctx context.Context) (err error) {
			where, err = r.Members[0].Locate(ctx, spreadKey(i))
			return err
		}))
		require.Len(r.t, where.Owners, placing.MaxReplicas)
		owners := map[string]int{}
		for _, o := range where.Owners {
			if owners[zoneOf[o.Name]]++; owners[zoneOf[o.Name]] == placing.Majority(len(where.Owners)) {
				over++
			}
		}
	}
	return over
}
