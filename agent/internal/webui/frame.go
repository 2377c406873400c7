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
	Body        any

	status *ringadmin.Status
	ring   *ringadmin.Ring
}

// frame fetches the status and the ring, which every view shows.
func (v *request) frame(title, view string) (*frame, error) {
	status, err := v.agent.Status(v.ctx)
	if err != nil {
		return nil, err
	}
	f := &frame{Title: title, View: view, Theme: v.currentTheme(), Back: v.back(), Node: status.Name, Token: v.token != "", status: status}
	f.RingName = status.RingName
	f.Problems, f.Warnings = problem.In(status, ringadmin.SeverityProblem), problem.In(status, ringadmin.SeverityWarning)
	if status.RingID == "" {
		f.ring, f.Risk, f.Alarm = &ringadmin.Ring{}, "no ring yet", true
		return f, nil
	}
	if f.ring, err = v.agent.Ring(v.ctx); err != nil {
		return nil, err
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

func (v *request) currentTheme() string {
	if c, err := v.r.Cookie(themeCookie); err == nil && (c.Value == "dark" || c.Value == "light") {
		return c.Value
	}
	return ""
}

func (v *request) setTheme() error {
	if t := v.r.PostFormValue("theme"); t == "dark" || t == "light" {
		v.setCookie(themeCookie, t, 365*24*3600)
	}
	return v.redirect(v.back())
}

// setCookie sets a cookie that scripts and other sites cannot access. A lifetime of zero seconds makes it a
// session cookie, and a negative one deletes it. Without a path, it applies to the directory of the views.
func (v *request) setCookie(name, value string, seconds int) {
	http.SetCookie(v.w, &http.Cookie{
		Name: name, Value: value, MaxAge: seconds,
		HttpOnly: true, Secure: v.r.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
}

func (v *request) login() error {
	token := strings.TrimSpace(v.r.PostFormValue("token"))
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' || r == ';' || r == '"' || r == ',' || r == '\\' }) || len(token) > 256 {
		return backend.Errorf(backend.Unauthorized, "", "malformed token")
	}
	holder, err := v.client(token)
	if err != nil {
		return err
	}
	defer holder.Close() // always nil
	if _, err := holder.Status(v.ctx); err != nil {
		return err
	}
	v.setCookie(tokenCookie, token, 0)
	return v.redirect(v.back())
}

func (v *request) logout() error {
	v.setCookie(tokenCookie, "", -1)
	return v.redirect(startPage)
}
