package webui

import (
	"fmt"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

const (
	// graphWidth and graphHeight are the size of a graph in SVG units.
	graphWidth, graphHeight = 600, 120
	// summaryWindow is the period that the headline above the graphs covers.
	summaryWindow = time.Minute
)

// nowView shows the agent's recent activity.
type nowView struct {
	*frame
	Says   string
	Fails  bool
	Since  string   // the period that the graphs cover
	Times  []string // the labels of the time axis
	Graphs []graph
	Events []event
}

// event is a membership event, marked on every graph.
type event struct {
	At   string // x position, out of graphWidth
	Part string // the same as a percentage
	What string
	Room bool // there is space for the label
	// WideOnly means that a phone has no space for it.
	WideOnly bool
	End      bool // the label is left of the mark
}

// graph is one or two time series on a common scale.
type graph struct {
	Name, Unit, Peak string
	Ticks            []string // the labels of the vertical axis, from the top
	Series           []series
}

// series is one line of a graph. plot derives Now and Path from value. Now is empty if the last interval has
// no samples.
type series struct {
	Label, Now, Path string
	value            measure
}

// measure extracts a value from an interval, or NaN if it has none.
type measure func(m *httpapi.Moment) float64

func (v *request) now() error {
	recent, err := v.agent.Recent(v.ctx)
	if err != nil {
		return err
	}
	view := &nowView{}
	view.Says, view.Fails = summarize(recent)
	rate := func(label string, count func(m *httpapi.Moment) int) series {
		return series{Label: label, value: func(m *httpapi.Moment) float64 { return float64(count(m)) / recent.Step.Seconds() }}
	}
	view.Graphs = []graph{
		plot(recent, "Requests", "per second",
			rate("reads", func(m *httpapi.Moment) int { return m.Reads }),
			rate("writes", func(m *httpapi.Moment) int { return m.Writes })),
		plot(recent, "Request latency", "milliseconds", percentiles(func(m *httpapi.Moment) httpapi.Times { return m.Answered })...),
		plot(recent, "Errors", "per second", rate("errors", func(m *httpapi.Moment) int { return m.Errors })),
		plot(recent, "Disk sync latency", "milliseconds", percentiles(func(m *httpapi.Moment) httpapi.Times { return m.Synced })...),
	}
	view.Since, view.Events = formatDuration(span(recent)), events(recent)
	view.Times = []string{formatAgo(span(recent)), formatAgo(span(recent) / 2), "now"}
	f, err := v.frame("Activity", "now")
	if err != nil {
		return err
	}
	view.frame, f.Body = f, view
	return v.render(http.StatusOK, "now", f)
}

// percentiles returns the p50 and the p99 of a latency.
func percentiles(of func(m *httpapi.Moment) httpapi.Times) []series {
	return []series{
		{Label: "p50", value: func(m *httpapi.Moment) float64 { return latencyOrNaN(of(m).Half, of(m)) }},
		{Label: "p99", value: func(m *httpapi.Moment) float64 { return latencyOrNaN(of(m).Most, of(m)) }},
	}
}

// latencyOrNaN returns ms, or NaN if the interval has no samples.
func latencyOrNaN(ms float64, of httpapi.Times) float64 {
	if of.Count == 0 {
		return math.NaN()
	}
	return ms
}

// summarize describes the last minute in one sentence, and reports whether at least 1% of its requests
// failed.
func summarize(r *httpapi.Recent) (sentence string, fails bool) {
	last := r.Moments[max(0, len(r.Moments)-int(summaryWindow/r.Step)):]
	asked, failed := 0, 0
	for _, m := range last {
		asked += m.Reads + m.Writes + m.Waits
		failed += m.Errors
	}
	switch each := float64(asked) / max(1, float64(len(last))*r.Step.Seconds()); {
	case failed > 0:
		return fmt.Sprintf("%s of %s %s failed in the last minute.", capital(number(failed)), grouped(uint64(asked)), plural(asked, "request")), failed*100 >= asked
	case asked == 0:
		return "No requests in the last minute.", false
	case each < 1:
		return fmt.Sprintf("%s %s in the last minute, no errors.", capital(number(asked)), plural(asked, "request")), false
	default:
		return fmt.Sprintf("%s requests per second, no errors.", formatRounded(each)), false
	}
}

// span returns the period that the graphs cover. It is a whole number of minutes, so that the time axis has
// round labels and does not keep rescaling after startup.
func span(r *httpapi.Recent) time.Duration {
	return max(summaryWindow, (time.Duration(len(r.Moments))*r.Step + time.Minute - 1).Truncate(time.Minute))
}

// The number of characters that fit above a graph.
const wideGraphChars, phoneGraphChars = 70, 46

// events positions the events on the time axis, and hides labels that would overlap.
func events(r *httpapi.Recent) (all []event) {
	wide, phone := labelRow{chars: wideGraphChars}, labelRow{chars: phoneGraphChars}
	for _, e := range r.Events {
		part := 1 - r.Until.Sub(e.At).Seconds()/span(r).Seconds()
		if part < 0 || part > 1 {
			continue
		}
		one := event{At: fmt.Sprintf("%.1f", part*graphWidth), Part: fmt.Sprintf("%.1f%%", part*100), What: e.What}
		one.End = part+phone.width(e.What) > 1
		one.Room = wide.place(&one, part)
		one.WideOnly = one.Room && !phone.place(&one, part)
		all = append(all, one)
	}
	return all
}

// A labelRow is filled from the left. Positions are fractions of its width.
type labelRow struct {
	chars int
	free  float64
}

func (r *labelRow) width(label string) float64 { return float64(len(label)+2) / float64(r.chars) }

// place takes the room for an event's label, and reports whether there was any.
func (r *labelRow) place(e *event, at float64) bool {
	if e.End {
		at -= r.width(e.What)
	}
	if at < r.free {
		return false
	}
	r.free = at + r.width(e.What)
	return true
}

// plot graphs the series over time. NaN leaves a gap.
func plot(r *httpapi.Recent, name, unit string, all ...series) graph {
	peak := 0.0
	for i := range r.Moments {
		for _, s := range all {
			if y := s.value(&r.Moments[i]); y > peak {
				peak = y
			}
		}
	}
	top := axisTop(peak)
	g := graph{Name: name, Unit: unit, Peak: formatRounded(peak), Ticks: []string{formatRounded(top), formatRounded(top / 2), "0"}}
	for _, s := range all {
		s.Path = trace(r, top, s.value)
		if n := len(r.Moments); n > 0 && !math.IsNaN(s.value(&r.Moments[n-1])) {
			s.Now = formatRounded(s.value(&r.Moments[n-1]))
		}
		g.Series = append(g.Series, s)
	}
	return g
}

// axisTop returns the end of an axis that reaches peak: a round number whose half is round too.
func axisTop(peak float64) float64 {
	if peak <= 0 {
		return 1
	}
	unit := math.Pow(10, math.Floor(math.Log10(max(peak, 0.1))))
	for _, digit := range []float64{1, 2, 3, 4, 6, 8} {
		if digit*unit >= peak {
			return digit * unit
		}
	}
	return 10 * unit
}

// formatAgo labels a point on the time axis.
func formatAgo(d time.Duration) string {
	if d < time.Minute {
		return formatRounded(d.Seconds()) + " s ago"
	}
	return formatRounded(d.Minutes()) + " min ago"
}

// trace returns the SVG path of one series, scaled so that top is at the upper edge.
func trace(r *httpapi.Recent, top float64, value measure) string {
	var path strings.Builder
	step := graphWidth * r.Step.Seconds() / span(r).Seconds()
	begun := false
	for i := range r.Moments {
		y := value(&r.Moments[i])
		if math.IsNaN(y) {
			begun = false
			continue
		}
		x, y := graphWidth-float64(len(r.Moments)-1-i)*step, graphHeight*(1-y/top)
		if begun {
			fmt.Fprintf(&path, "L%.1f %.1f", x, y)
		} else {
			fmt.Fprintf(&path, "M%.1f %.1fh0", x, y) // h0 makes an isolated point visible
		}
		begun = true
	}
	return path.String()
}
