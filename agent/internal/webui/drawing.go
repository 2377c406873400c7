package webui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// turn is the circumference of the ring in drawing units.
	turn = 1 << 16
	// colors is the number of colors in the member palette.
	colors = 8
	// maxTracks is the largest ring in which every member gets its own concentric circle.
	maxTracks = 12
)

// arc is a range of the ring.
type arc struct{ from, to int }

// member is a ring member with its drawing attributes.
type member struct {
	ringadmin.RingMember
	Color int
	// Line is the index of the member's circle, counted from the outside.
	Line int
	// band is the number of the zone band that holds the circle, counted from 1 at the outside, or 0 if the
	// diagram has no bands.
	band int
	arcs []arc // the ranges that end at its virtual nodes, in order
	// lines is the total number of circles.
	lines int
}

// staffLine is one line of the legend icon next to a member's name.
type staffLine struct {
	Y   string
	Own bool
}

// Staff returns the legend icon: one straight line per circle, with the member's own marked.
func (m *member) Staff() []staffLine {
	all := make([]staffLine, max(m.lines, 1))
	for i := range all {
		all[i] = staffLine{fmt.Sprintf("%.1f", 2+18*(float64(i)+.5)/float64(len(all))), i == m.Line}
	}
	return all
}

// Classes returns the CSS classes that color the member. The members of a band share its color.
func (m *member) Classes() string {
	if m.band > 0 {
		return fmt.Sprintf("m%d z%d", m.Color, m.band)
	}
	return fmt.Sprintf("m%d", m.Color)
}

// Down reports whether the member is neither alive nor merely suspected.
func (m *member) Down() bool { return m.State != "alive" && m.State != "suspect" }

// Copied returns the fraction of its keys that a joining member has copied.
func (m *member) Copied() float64 {
	switch {
	case m.Synced:
		return 1
	case m.Sync == nil:
		return 0
	}
	return m.Sync.Done
}

// position returns the drawing position of a hexadecimal ring point: its first 16 bits.
func position(point string) int {
	n, err := strconv.ParseUint(point[:min(4, len(point))], 16, 32)
	if err != nil {
		return 0
	}
	return int(n)
}

// membersOf returns the members sorted by zone and then by name, with joining members last in their zone.
// Colors derive from member IDs, so a member's color changes only if two members collide.
func membersOf(r *ringadmin.Ring) []*member {
	all := make([]*member, len(r.Members))
	for i := range r.Members {
		all[i] = &member{RingMember: r.Members[i]}
	}
	joins := func(m *member) int {
		if m.Change == "joins" {
			return 1
		}
		return 0
	}
	slices.SortFunc(all, func(a, b *member) int {
		return cmp.Or(strings.Compare(a.Zone, b.Zone), joins(a)-joins(b), strings.Compare(a.Name, b.Name))
	})
	taken := map[int]bool{}
	var late []*member
	for _, m := range all {
		if m.Color = position(strings.TrimPrefix(m.ID, "n")) >> 12 % colors; taken[m.Color] {
			late = append(late, m)
		}
		taken[m.Color] = true
	}
	for _, m := range late {
		for n := 0; n < colors && taken[m.Color]; n++ {
			m.Color = (m.Color + 1) % colors
		}
		taken[m.Color] = true
	}
	type place struct {
		at int
		m  *member
	}
	var places []place
	for i, m := range all {
		if m.Line, m.lines = i, len(all); len(all) > maxTracks {
			m.Line, m.lines = 0, 1
		}
		if id, err := ring.ParseID(m.ID); err == nil {
			for _, t := range ring.Tokens(id, m.Tokens) {
				places = append(places, place{position(t.Hex()), m})
			}
		}
	}
	assignBands(all)
	slices.SortFunc(places, func(a, b place) int { return a.at - b.at })
	for i, p := range places { // each arc runs from the previous virtual node to this one
		if i > 0 {
			p.m.arcs = append(p.m.arcs, arc{places[i-1].at, p.at})
			continue
		}
		p.m.arcs = append(p.m.arcs, arc{0, p.at})
	}
	if len(places) > 0 {
		first := places[0].m
		first.arcs = append(first.arcs, arc{places[len(places)-1].at, turn})
	}
	return all
}

func polar(radius float64, where float64) (x, y float64) {
	return radius * math.Sin(where*2*math.Pi), -radius * math.Cos(where*2*math.Pi)
}

func dot(radius, where float64) string {
	x, y := polar(radius, where)
	return fmt.Sprintf("%.1f %.1f", x, y)
}

// polygon returns an SVG path that connects points on the ring.
func polygon(radius float64, points []int) string {
	points = slices.Sorted(slices.Values(points))
	var parts []string
	for _, p := range points {
		parts = append(parts, dot(radius, float64(p)/turn))
	}
	return "M" + strings.Join(parts, "L") + "Z"
}

func pointsOf(key string) []int {
	var points []int
	for _, p := range ring.Hashes(key) {
		points = append(points, position(p.Hex()))
	}
	return points
}

// keyIcon returns the SVG path of a key's icon.
func keyIcon(key string) string { return polygon(10, pointsOf(key)) }

// disc is the diagram of the ring.
type disc struct {
	Bands  []discBand
	Rings  []discRing
	Figure string // the polygon of the selected key, if any
	Notes  []discNote
}

type discRing struct {
	*member
	Radius, Width string
	// Dashes is the dash pattern of the member's arcs. Done is the pattern of the arcs that it has copied
	// so far.
	Dashes, Done string
}

// discNote marks one owner of the selected key.
type discNote struct {
	Needle       string
	X, Y         string
	TextX, TextY string
	Number       int
	Newest       bool
}

// draw builds the diagram of the members and, if key is set, of the key's owners.
func draw(members []*member, owners []owner, key string) *disc {
	lines, bands := 1, 0
	for _, m := range members {
		lines, bands = max(lines, m.Line+1), max(bands, m.band)
	}
	outer, depth := 396.0, 170.0
	if bands > 0 { // make room for the bands' labels
		outer, depth = 408, 140
	}
	gap := min(34, depth/float64(lines))
	radius := func(m *member) float64 { return outer - float64(m.Line)*gap - float64(m.band)*labelHeight }
	inner := outer - float64(lines-1)*gap - float64(bands)*labelHeight - 20 - gap*.4
	points := pointsOf(key)
	var needles []float64
	for i, o := range owners {
		if o.In != nil {
			needles = append(needles, float64(points[i])/turn, o.In.place(points[i]))
		}
	}
	d := &disc{Bands: drawBands(members, radius, gap, needles)}
	for _, m := range members {
		r := discRing{member: m, Radius: fmt.Sprintf("%.1f", radius(m)), Width: fmt.Sprintf("%.1f", gap*.74), Dashes: dashes(m.arcs, 1)}
		if m.Change == "joins" {
			r.Done = dashes(m.arcs, m.Copied())
		}
		d.Rings = append(d.Rings, r)
	}
	if key == "" || len(owners) == 0 {
		return d
	}
	d.Figure = polygon(inner, points[:len(owners)])
	for i, o := range owners {
		if o.In == nil {
			continue
		}
		where, r := float64(points[i])/turn, radius(o.In)
		at16 := o.In.place(points[i])
		x, y := polar(r, at16)
		tx, ty := polar(446, where)
		d.Notes = append(d.Notes, discNote{
			Needle: "M" + dot(424, where) + "L" + dot(r, at16) + "L" + dot(inner, where),
			X:      fmt.Sprintf("%.1f", x), Y: fmt.Sprintf("%.1f", y), TextX: fmt.Sprintf("%.1f", tx), TextY: fmt.Sprintf("%.1f", ty),
			Number: i + 1, Newest: o.Newest,
		})
	}
	return d
}

// place returns the position on the member's circle, as a fraction of a turn, at which to mark its
// ownership of point.
func (m *member) place(point int) float64 {
	next := -1
	for i, a := range m.arcs {
		if a.from <= point && point <= a.to {
			return float64(point) / turn
		}
		if next < 0 && a.from > point {
			next = i
		}
	}
	if len(m.arcs) == 0 {
		return float64(point) / turn
	}
	a := m.arcs[max(next, 0)]
	return float64(a.from+a.to) / 2 / turn
}

// dashes returns the SVG stroke-dasharray that draws arcs on a circle of length turn, up to the fraction
// upTo of the ring.
func dashes(arcs []arc, upTo float64) string {
	arcs = slices.Clone(arcs)
	slices.SortFunc(arcs, func(a, b arc) int { return a.from - b.from })
	parts, end := []string{"0"}, 0
	for _, a := range arcs {
		if float64(a.to) > upTo*turn {
			break
		}
		space := min(18, (a.to-a.from)/4) // a gap between adjacent arcs
		parts = append(parts, fmt.Sprint(a.from+space-end), fmt.Sprint(a.to-a.from-2*space))
		end = a.to - space
	}
	return strings.Join(append(parts, fmt.Sprint(turn-end)), " ")
}
