package webui

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/format/verdict"
)

const (
	// maxBands is the largest number of zones for which the diagram draws a band per zone.
	maxBands = 5
	// labelHeight is the space outside each band that holds the zone's name, in drawing units.
	labelHeight = 34
	// letterWidth is the generous width of a letter of the innermost label, as a fraction of a turn.
	letterWidth = 0.01
)

// zoneTolerance is Tolerance for a ring with zones. degraded means that members are down.
func (f *frame) zoneTolerance(degraded bool) string {
	may := f.mayFail()
	members := number(may) + " " + plural(may, "member")
	switch {
	case degraded:
	case may == 0:
		return "The ring cannot tolerate a failure."
	case f.ZoneMayFail:
		return "The ring can tolerate the loss of " + members + ", or of any one zone."
	default:
		return "The ring can tolerate the loss of " + members + ", but depends on at least one of its zones."
	}
	text := verdict.MayFail(f.status)
	if digits, rest, _ := strings.Cut(text, " "); digits == strconv.Itoa(may) {
		text = number(may) + " " + rest
	}
	return capital(text) + "."
}

// byZone splits members that are sorted by zone into their zones.
func byZone(members []*member) (zones [][]*member) {
	for i, m := range members {
		if i == 0 || m.Zone != members[i-1].Zone {
			zones = append(zones, nil)
		}
		zones[len(zones)-1] = append(zones[len(zones)-1], m)
	}
	return zones
}

// assignBands puts the circles of each zone into a band, unless a member has no zone or there are too many
// zones. If the ring is too large for one circle per member, the members of a zone share a circle. members
// must be sorted by zone.
func assignBands(members []*member) {
	zones := byZone(members)
	if len(zones) == 0 || len(zones) > maxBands || members[0].Zone == "" {
		return
	}
	for i, zone := range zones {
		for _, m := range zone {
			if m.band = i + 1; len(members) > maxTracks {
				m.Line, m.lines = i, len(zones)
			}
		}
	}
}

// discBand is the background behind the circles of one zone.
type discBand struct {
	Name           string
	Alive, Members int
	Radius, Width  string
	// Baseline is the SVG path that the label follows. The label is centered on its midpoint.
	Baseline string
}

// Down reports whether the zone has no live member.
func (b discBand) Down() bool { return b.Alive == 0 }

// drawBands returns the bands from the outside in. gap is the distance between adjacent circles. The
// labels avoid the needles, whose positions are fractions of a turn.
func drawBands(members []*member, radius func(*member) float64, gap float64, needles []float64) (bands []discBand) {
	if len(members) == 0 || members[0].band == 0 {
		return nil
	}
	letters := 0
	for _, m := range members {
		letters = max(letters, len(m.Zone))
		if m.Down() {
			letters = max(letters, len(m.Zone+" is down"))
		}
	}
	where := placeLabels(needles, float64(letters+2)*letterWidth)
	for _, zone := range byZone(members) {
		outer, inner := radius(zone[0])+gap/2, radius(zone[len(zone)-1])-gap/2
		band := discBand{
			Name: zone[0].Zone, Members: len(zone), Radius: fmt.Sprintf("%.1f", (outer+inner)/2), Width: fmt.Sprintf("%.1f", outer-inner),
			Baseline: baseline(outer+labelHeight/2, where),
		}
		for _, m := range zone {
			if !m.Down() {
				band.Alive++
			}
		}
		bands = append(bands, band)
	}
	return bands
}

// placeLabels returns the position nearest to the top at which a label of the given width touches no needle,
// or else the position with the most room. All values are fractions of a turn.
func placeLabels(needles []float64, width float64) (best float64) {
	const steps = 100
	most := 0.0
	for step := range steps/2 + 1 {
		for _, where := range []float64{float64(step) / steps, -float64(step) / steps} {
			room := width / 2
			for _, needle := range needles {
				room = min(room, math.Abs(math.Remainder(needle-where, 1)))
			}
			if room > most {
				best, most = where, room
			}
		}
	}
	return best
}

// baseline returns a circular SVG path whose midpoint is at where. In the lower half of the diagram it runs
// counterclockwise, so that its text is upright.
func baseline(radius, where float64) string {
	sweep, third := 1, 1.0/3
	if math.Abs(where) > 0.25 {
		sweep, third = 0, -third
	}
	arcTo := fmt.Sprintf("A%.1f %.1f 0 0 %d ", radius, radius, sweep)
	return "M" + dot(radius, where-third) + arcTo + dot(radius, where) + arcTo + dot(radius, where+third)
}
