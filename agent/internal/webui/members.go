package webui

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// membersView lists the members. Remove is the member whose removal awaits confirmation.
type membersView struct {
	*frame
	Nodes  map[string]ringadmin.Member  // gossip state, by ID
	Says   map[string]*ringadmin.Status // each member's own status, by ID
	Remove *member
	https  bool
}

// Summary returns the headline: how many members are alive, and how many are joining.
func (v *membersView) Summary() string {
	all, joins := len(v.Members), 0
	for _, m := range v.Members {
		if m.Change == "joins" {
			joins++
		}
	}
	all -= joins
	said := fmt.Sprintf("%s %s, all alive", capital(number(all)), plural(all, "member"))
	if down := len(v.downMembers()); down > 0 {
		said = fmt.Sprintf("%s of %s members %s alive", capital(number(all-down)), number(all), is(all-down))
	} else if all == 1 {
		said = "One member, alive"
	}
	if joins > 0 {
		said += fmt.Sprintf("; %s more %s joining", number(joins), is(joins))
	}
	return said + "."
}

// HasZones reports whether any member has a zone, in the ring or in its settings.
func (v *membersView) HasZones() bool {
	return slices.ContainsFunc(v.Members, func(m *member) bool { return m.Zone != "" || v.Nodes[m.ID].Zone != "" })
}

// HasEstimates reports whether any member has estimated its keys instead of counting them.
func (v *membersView) HasEstimates() bool {
	for _, s := range v.Says {
		if !s.KeysExact {
			return true
		}
	}
	return false
}

// formatKeyCount returns the number of keys on a member. An estimate is labeled, and rounded to two digits.
func formatKeyCount(s *ringadmin.Status) string {
	if s.KeysExact {
		return grouped(s.Keys) + " " + plural(int(s.Keys), "key")
	}
	unit := uint64(1)
	for s.Keys/unit >= 100 {
		unit *= 10
	}
	return "about " + grouped((s.Keys+unit/2)/unit*unit) + " keys (estimate)"
}

// Page returns the URL of another member's web UI, or "" if it is unknown.
func (v *membersView) Page(id string) string { return pageAt(v.Nodes[id].HTTPAddr, v.https) }

func pageAt(addr string, https bool) string {
	switch {
	case addr == "":
		return ""
	case https:
		return "https://" + addr + root
	}
	return "http://" + addr + root
}

func (v *request) members() error {
	f, err := v.frame("Members", "members")
	if err != nil {
		return err
	}
	view := &membersView{frame: f, https: v.r.TLS != nil, Nodes: map[string]ringadmin.Member{}}
	for _, n := range f.nodes {
		if n.State == "alive" || view.Nodes[n.ID].ID == "" {
			view.Nodes[n.ID] = n
		}
	}
	if i := slices.IndexFunc(f.Members, func(m *member) bool { return m.Name == v.q.Get("remove") && m.Down() }); i >= 0 {
		view.Remove = f.Members[i]
	}
	if f.status.RingID != "" {
		if view.Says, err = v.agent.Statuses(v.ctx); err != nil {
			return err
		}
	}
	f.Body = view
	return v.render(http.StatusOK, "members", f)
}

func (v *request) remove() error {
	if _, err := v.agent.Remove(v.ctx, ringadmin.RemoveRequest{Names: []string{v.r.PostFormValue("remove")}}); err != nil {
		return err
	}
	return v.redirect("members")
}
