// Package verdict describes what a ring with zones has lost and what it can still lose. The command line,
// the web UI and a node's list of problems share its wording.
package verdict

import (
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// LostKeys says which keys are without a quorum, in a ring that has lost one: "all keys" or "some keys".
func LostKeys(s *ringadmin.Status) string {
	if s.AllUnavailable {
		return "all keys"
	}
	return "some keys"
}

// ZonesDown names the zones that have no live member, as in "zone b is down". It returns "" if there are
// none.
func ZonesDown(s *ringadmin.Status) string {
	if s.Zones == nil {
		return ""
	}
	var down []string
	for _, z := range *s.Zones {
		if z.Alive == 0 {
			down = append(down, z.Name)
		}
	}
	switch last := len(down) - 1; last {
	case -1:
		return ""
	case 0:
		return "zone " + down[0] + " is down"
	default:
		return "zones " + strings.Join(down[:last], ", ") + " and " + down[last] + " are down"
	}
}

// MayFail says what else can fail without making any key unavailable, as in "2 more members, or any one
// zone, may fail". s must have Zones and a MayFail that is not negative.
func MayFail(s *ringadmin.Status) string {
	members := fmt.Sprintf("%d more members", *s.MayFail)
	if *s.MayFail == 1 {
		members = "1 more member"
	}
	switch zones := expendableZones(s); {
	case *s.MayFail == 0 && zones == "":
		return "no further member may fail"
	case *s.MayFail == 0:
		return "only " + zones + " may fail"
	case zones != "":
		return members + ", or " + zones + ", may fail"
	case ZonesDown(s) != "":
		return members + " may fail, but not another zone"
	}
	return members + " may fail, but not a whole zone"
}

// expendableZones describes the zones that still have live members and may fail, or returns "" if there are
// none.
func expendableZones(s *ringadmin.Status) string {
	var names []string
	for _, z := range *s.Zones {
		switch {
		case !z.MayFail || z.Alive == 0:
		case z.Alive < z.Members:
			names = append(names, "the rest of zone "+z.Name)
		default:
			names = append(names, "zone "+z.Name)
		}
	}
	if len(names) > 0 && s.ZoneMayFail != nil && *s.ZoneMayFail {
		return "any one zone"
	}
	return strings.Join(names, " or ")
}
