package webui

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
	"github.com/chord-plugin/chord-plugin/internal/format/verdict"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// frame holds the data of the layout that surrounds every view.
type frame struct {
	Title, View string
	Theme       string // dark, light, or empty to follow the system
	Back        string
	Node        string
	RingName    string
	Members     []*member
	Risk        string
	ZoneMayFail bool // Risk also applies to any one zone
	Alarm       bool
	Problems    []ringadmin.Diagnostic
	Warnings    []ringadmin.Diagnostic
	Token       bool // the user is logged in
	Nav         bool // the user may have access to other views
	Posted      bool // the page answers a form, so it cannot be loaded again
	// Elsewhere links to the web UIs of other members, for when this one stops answering.
	Elsewhere []link
	Body      any

	status *ringadmin.Status
	ring   *ringadmin.Ring
	nodes  []ringadmin.Member
}

type link struct{ Name, URL string }

// maxElsewhere is the number of other members that a page links to.
const maxElsewhere = 5

// bareFrame returns a frame that says nothing about the ring.
func (v *request) bareFrame(title, view string) *frame {
	return &frame{
		Title: title, View: view, Theme: v.currentTheme(), Back: v.back(),
		Token: v.token != "", Nav: true, Posted: v.r.Method == http.MethodPost,
	}
}

// dataViews are the views that a token can use without the right to read the agent's status.
var dataViews = []string{"keys", "sessions", "tokens", "policies"}

// frame fetches the status and the ring, which every view shows to a token that may read them.
func (v *request) frame(title, view string) (*frame, error) {
	f := v.bareFrame(title, view)
	status, err := v.agent.Status(v.ctx)
	if backend.CodeOf(err) == backend.Unauthorized && slices.Contains(dataViews, view) {
		return f, nil
	}
	if err != nil {
		return nil, err
	}
	f.Node, f.RingName, f.status = status.Name, status.RingName, status
	f.Problems, f.Warnings = problem.In(status, ringadmin.SeverityProblem), problem.In(status, ringadmin.SeverityWarning)
	if status.RingID == "" {
		f.ring, f.Risk, f.Alarm = &ringadmin.Ring{}, "no ring yet", true
		return f, nil
	}
	if f.ring, err = v.agent.Ring(v.ctx); err != nil {
		return nil, err
	}
	if f.nodes, err = v.agent.Members(v.ctx); err != nil {
		return nil, err
	}
	for _, n := range f.nodes {
		if n.HTTPAddr != "" && n.State == "alive" && n.Name != f.Node && len(f.Elsewhere) < maxElsewhere {
			f.Elsewhere = append(f.Elsewhere, link{n.Name, pageAt(n.HTTPAddr, v.r.TLS != nil)})
		}
	}
	f.Members = membersOf(f.ring)
	switch may := f.mayFail(); {
	case may >= 0 && status.Standby != nil:
		f.Risk = "standby"
	case may < 0 || status.Halted:
		f.Risk, f.Alarm = "unavailable", true
	case verdict.ZonesDown(status) != "":
		f.Risk, f.Alarm = "zone down", true
	default:
		f.Risk, f.Alarm = fmt.Sprintf("tolerates %d %s", may, plural(may, "failure")), may == 0 && len(f.Members) > 2
		f.ZoneMayFail = status.ZoneMayFail != nil && *status.ZoneMayFail
	}
	return f, nil
}

func (f *frame) mayFail() int {
	if f.status.MayFail == nil {
		return 0
	}
	return *f.status.MayFail
}

// downMembers returns the names of the members that are down, except for joining ones.
func (f *frame) downMembers() (names []string) {
	for _, m := range f.Members {
		if m.Down() && m.Change != "joins" {
			names = append(names, m.Name)
		}
	}
	return names
}

// Headline summarizes the ring's health.
func (f *frame) Headline() string {
	down, may := f.downMembers(), f.mayFail()
	switch {
	case f.status.RingID == "":
		return "There is no ring yet."
	case f.status.Standby != nil && may >= 0:
		return capital(standby.Describe(f.status.Standby)) + "."
	case f.status.Halted:
		return "All keys are unavailable."
	case may < 0 && len(down) == 0:
		return capital(verdict.LostKeys(f.status)) + " are unavailable."
	case may < 0:
		return fmt.Sprintf("%s %s down. %s are unavailable.", capital(number(len(down))), is(len(down)), capital(verdict.LostKeys(f.status)))
	case f.status.NeedsDamaged:
		return "Data is damaged. Some keys may be unavailable."
	case len(down) > 0 || len(f.Problems) > 0 || f.Alarm:
		return "All keys are available."
	}
	return "Healthy."
}

// Available reports whether the ring serves all keys.
func (f *frame) Available() bool {
	return f.status.RingID != "" && !f.status.Halted && f.mayFail() >= 0
}

// Outage names the zones, or else the members, that are down. It returns "" if there are none.
func (f *frame) Outage() string {
	if zones := verdict.ZonesDown(f.status); zones != "" {
		return capital(zones) + "."
	}
	if down := f.downMembers(); len(down) > 0 {
		return fmt.Sprintf("%s %s down.", joinNames(down), is(len(down)))
	}
	return ""
}

// Tolerance says which failures an available ring would survive.
func (f *frame) Tolerance() string {
	may, degraded := f.mayFail(), len(f.downMembers()) > 0
	switch {
	case len(f.Members) == 1:
		return "A single member stores all keys."
	case f.status.Zones != nil:
		return f.zoneTolerance(degraded)
	case degraded && may == 0:
		return "No further failure can be tolerated."
	case degraded:
		return fmt.Sprintf("The ring can tolerate %s more %s.", number(may), plural(may, "failure"))
	case may == 0:
		return "The ring cannot tolerate a failure."
	}
	return fmt.Sprintf("The ring can tolerate %s %s.", number(may), plural(may, "failure"))
}

// Downtime says how long a member has been down and when it is due for removal, or "" if that is unknown.
func (f *frame) Downtime(m *member) string {
	if m == nil || !m.Down() || m.DownSeconds == 0 {
		return ""
	}
	text := "Down for less than a minute"
	if down := time.Duration(m.DownSeconds) * time.Second; down >= time.Minute {
		text = "Down for " + formatDuration(down)
	}
	switch left := time.Duration(m.ReapSeconds-m.DownSeconds) * time.Second; {
	case m.ReapSeconds == 0 || !f.Available(): // A removal needs a quorum.
		return text
	case left > 0:
		return text + ", due for removal in " + formatDuration(left)
	}
	return text + ", due for removal"
}

// KeyShare returns the fraction of all keys of which a member stores a copy.
func (f *frame) KeyShare(m *member) float64 { return min(1, m.Share*float64(f.copies())) }

// copies returns the number of copies of each key, after the current ring change if there is one.
func (f *frame) copies() int {
	staying := 0
	for _, m := range f.Members {
		if m.Change != "leaves" {
			staying++
		}
	}
	return cmp.Or(f.ring.Copies, min(f.ring.Replicas, staying))
}

// Sentence rewrites a problem or a warning, which is worded like a log line. Names keep their case.
func (f *frame) Sentence(text string) string {
	first, _, _ := strings.Cut(text, " ")
	isName := slices.ContainsFunc(f.Members, func(m *member) bool { return m.Name == first })
	if first != "" && !isName && !strings.ContainsAny(first, "_/.,:0123456789") {
		text = capital(text)
	}
	return strings.TrimSuffix(spellDurations(text), ".") + "."
}

// Servers says which Vault or OpenBao servers are active, and what this node's own does.
func (f *frame) Servers() (sentences []string) {
	for _, active := range verdict.ActiveHosts(f.status) {
		sentences = append(sentences, "Active server: "+active+".")
	}
	if own := verdict.Host(f.status); own != "" {
		sentences = append(sentences, "This node's server: "+own+".")
	}
	return sentences
}

// Detail returns the explanation below the headline.
func (f *frame) Detail() string {
	copies := f.copies()
	switch {
	case f.status.RingID == "":
		return f.status.Reason
	case f.status.Standby != nil:
		return "The ring follows the backups of another, and serves no requests until you promote it."
	case f.status.Halted:
		return "The ring serves no requests until this operation finishes:"
	case f.mayFail() < 0 && len(f.downMembers()) == 0:
		return "Too many members or disks are not responding. Waiting loses no data."
	case f.mayFail() < 0:
		return fmt.Sprintf("Restart %s. Waiting loses no data: each key is available again once a quorum of its owners responds.", joinNames(f.downMembers()))
	case copies == 1:
		return "Each key has only one copy. Start more members to add redundancy."
	case f.status.Zones != nil && len(*f.status.Zones) >= ring.MinZones && copies >= ring.MinZones && !f.ring.Joint:
		return fmt.Sprintf("Each key has %d copies, at most %d in any zone, and a quorum is %d.", copies, copies-ring.Majority(copies), ring.Majority(copies))
	}
	return fmt.Sprintf("Each key has %d copies, and a quorum is %d.", copies, copies/2+1)
}
