package webui

import (
	"net/http"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// owner is one owner of a key, numbered in the order of the key's points.
type owner struct {
	// In is the member, or nil if it has since left the ring.
	In     *member
	Number int
	Name   string
	Zone   string
	Holds  string
	Newest bool
}

// ringView shows the ring and the owners of a key.
type ringView struct {
	*frame
	Key    string
	Exists bool
	// Absent means that a majority of the owners has answered, and none of them has the key.
	Absent bool
	Owners []owner
	// Former are the owners that the key will lose in the current ring change.
	Former []owner
	Others []*member // members that do not own the key
	Joins  []*member
	Disc   *disc
}

func (v *request) ring() error {
	f, err := v.frame("Ring", "ring")
	if err != nil {
		return err
	}
	view := &ringView{frame: f, Key: v.q.Get("key"), Others: f.Members}
	for _, m := range f.Members {
		if m.Change == "joins" {
			view.Joins = append(view.Joins, m)
		}
	}
	if view.Key != "" && f.status.RingID != "" {
		found, err := v.agent.Locate(v.ctx, view.Key)
		if err != nil {
			return err
		}
		view.setOwners(found)
	}
	view.Disc = draw(f.Members, view.Owners, view.Key)
	f.Body = view
	return v.render(http.StatusOK, "ring", f)
}

// singleCircle reports whether all members share one circle, apart from the owners of the selected key.
func (r *ringView) singleCircle() bool { return len(r.Members) > maxTracks && r.Members[0].band == 0 }

// Circles says what the circles of the diagram stand for.
func (r *ringView) Circles() string {
	switch {
	case len(r.Members) <= maxTracks:
		return "one circle per member"
	case !r.singleCircle():
		return "one circle per zone"
	case len(r.Owners) > 0:
		return "one circle per owner, and one for the other members"
	}
	return "one circle for all members"
}

// AnyDown reports whether the diagram shows a member that is down.
func (r *ringView) AnyDown() bool { return slices.ContainsFunc(r.Members, (*member).Down) }

// setOwners records the key's owners. If the ring is too large for one circle per member and is not drawn
// by zone, it gives each owner its own circle.
func (r *ringView) setOwners(found *ringadmin.Location) {
	newest, singleCircle := uint64(0), r.singleCircle()
	owns := map[string]*member{}
	for _, m := range r.Members {
		owns[m.ID] = m
	}
	for _, o := range slices.Concat(found.Owners, found.Former) {
		newest = max(newest, o.Index)
		r.Exists = r.Exists || o.Live
	}
	answers := slices.DeleteFunc(slices.Clone(found.Owners), func(o ringadmin.OwnerCopy) bool { return o.Error != "" })
	r.Absent = !r.Exists && len(answers) >= ring.Majority(len(found.Owners))
	one := func(o *ringadmin.OwnerCopy, number int) owner {
		own := owner{In: owns[o.ID], Number: number, Name: o.Name, Zone: o.Zone, Newest: o.Error == "" && o.Index == newest && newest > 0}
		switch {
		case o.Error != "" && own.In != nil && own.In.Down():
			own.Holds = "down"
		case o.Error != "":
			own.Holds = "no response"
		case o.Index == 0:
			own.Holds = "no copy"
		case !own.Newest:
			own.Holds = "stale"
		case !o.Live:
			own.Holds = "deleted"
		default:
			own.Holds = "up to date"
		}
		delete(owns, o.ID)
		return own
	}
	for i := range found.Owners {
		own := one(&found.Owners[i], i+1)
		if own.In != nil && singleCircle {
			own.In.Line = i + 1
		}
		r.Owners = append(r.Owners, own)
	}
	for i := range found.Former {
		r.Former = append(r.Former, one(&found.Former[i], 0))
	}
	if singleCircle {
		for _, m := range r.Members {
			m.lines = len(r.Owners) + 1
		}
	}
	r.Others = slices.DeleteFunc(slices.Clone(r.Members), func(m *member) bool { return owns[m.ID] == nil })
}
