package webui

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// zoned is a ring whose members are assigned to the zones z0, z1 and so on in turn.
type zoned struct {
	three
	members, zones int
	downZone       string
}

func (a zoned) ringMembers() (all []ringadmin.RingMember) {
	for i := range a.members {
		name := fmt.Sprint("m", i)
		m := ringadmin.RingMember{Name: name, ID: id(name), Zone: fmt.Sprint("z", i%a.zones), State: "alive", Tokens: 8}
		if m.Zone == a.downZone {
			m.State = "dead"
		}
		all = append(all, m)
	}
	return all
}

func (a zoned) Status(context.Context) (*ringadmin.Status, error) {
	mayFail, anyZone := 2, a.downZone == ""
	var zones []ringadmin.ZoneStatus
	for i := range a.zones {
		z := ringadmin.ZoneStatus{Name: fmt.Sprint("z", i), Alive: a.members / a.zones, Members: a.members / a.zones, MayFail: anyZone}
		if z.Name == a.downZone {
			z.Alive, z.MayFail, mayFail = 0, true, 0
		}
		zones = append(zones, z)
	}
	s := &ringadmin.Status{Name: "m0", State: "serving", RingID: "r", Quorum: true, MayFail: &mayFail, Zones: &zones, ZoneMayFail: &anyZone}
	problem.AddTo(s, []problem.Problem{problem.ZoneUnset.New("m4 has no setting")})
	return s, nil
}

func (a zoned) Ring(context.Context) (*ringadmin.Ring, error) {
	return &ringadmin.Ring{RingID: "r", Replicas: 5, Copies: 5, Members: a.ringMembers()}, nil
}

func (a zoned) Members(context.Context) ([]ringadmin.Member, error) {
	return []ringadmin.Member{{Name: "m0", ID: id("m0"), Zone: "elsewhere", State: "alive"}}, nil
}

func (a zoned) Locate(_ context.Context, key string) (*ringadmin.Location, error) {
	found := &ringadmin.Location{Key: key}
	for _, m := range a.ringMembers()[:5] {
		found.Owners = append(found.Owners, ringadmin.OwnerCopy{Name: m.Name, ID: m.ID, Zone: m.Zone, Index: 7, Live: true})
	}
	return found, nil
}

func TestZones(t *testing.T) {
	b := open(t, zoned{members: 9, zones: 3})
	page := b.get("/ui/?key=k", 200)
	for _, want := range []string{
		"<h1>Healthy.", "the loss of two members, or of any one zone.", "not an owner", "Each key has 5 copies, at most 2 in any zone", " or a zone</span>",
		"Warning:</strong> m4 has no setting", "<strong>z2</strong> 3 of 3 alive", `m1 <span class="soft zone"><span class="hidden">in zone </span>z1`,
	} {
		require.Contains(t, page, want)
	}
	require.Contains(t, b.get("/ui/members", 200), `<td data-l="zone">z0<br><span class="soft">set to elsewhere`)

	page = open(t, zoned{members: 9, zones: 3, downZone: "z1"}).get("/ui/", 200)
	for _, want := range []string{"Zone z1 is down. No further member may fail.", "All keys are available", ">z1 is down</textPath>", "<strong>z1</strong> 0 of 3 alive"} {
		require.Contains(t, page, want)
	}

	b = open(t, three{})
	require.NotContains(t, strings.ToLower(b.get("/ui/?key=k", 200)+b.get("/ui/members", 200)), "zone")
}

func TestBands(t *testing.T) {
	for _, c := range []struct {
		members, zones, bands int
		legend                string
	}{
		{9, 3, 3, "one circle per member"},
		{maxTracks, maxBands, maxBands, "one circle per member"},
		{maxTracks, maxBands + 1, 0, "one circle per member"},
		{30, 3, 3, "one circle per zone"},
		{30, maxBands + 1, 0, "one circle per owner"},
	} {
		page := open(t, zoned{members: c.members, zones: c.zones}).get("/ui/?key=k", 200)
		require.Equal(t, c.bands, strings.Count(page, `class="band"`), "%+v", c)
		require.Contains(t, page, c.legend)
		require.Equal(t, 5, strings.Count(page, `class="note`), "%+v", c)
		require.NotContains(t, page, `r="-`, "%+v: a circle does not fit", c)
	}
}

func TestLabelsAvoidNeedles(t *testing.T) {
	require.Zero(t, placeLabels([]float64{0.3}, 0.1))
	require.InDelta(t, -0.07, placeLabels([]float64{0.985, 0.05}, 0.1), 1e-9)
	require.InDelta(t, 0.4, placeLabels([]float64{0, 0.2, 0.6, 0.8}, 0.9), 1e-9, "the widest gap")
}
