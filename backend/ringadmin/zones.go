package ringadmin

import (
	"context"
	"slices"
)

// ZoneAdmin is an optional interface for backends that place copies by availability zone.
type ZoneAdmin interface {
	// Zones describes the ring's zones, and the changes to them that are pending.
	Zones(ctx context.Context) (*ZoneReport, error)
	// ConfirmZones lets a change proceed although it lowers the number of copies. id is ZoneChange.ID, and
	// the confirmation applies to no other change. ConfirmZones returns the epoch in which the change has
	// started. It fails with Conflict if that change is not waiting.
	ConfirmZones(ctx context.Context, id string) (epoch uint64, err error)
}

// ZoneReport describes the zones of a ring. During a ring change it describes the result of that change.
type ZoneReport struct {
	// Zones is sorted by name. It is empty if the ring has no zones.
	Zones []ZoneMembers `json:"zones"`
	// Down names the zones in which no member is reachable from this node, sorted.
	Down []string `json:"down,omitempty"`
	// Copies is the number of copies of each key.
	Copies int `json:"copies"`
	// Pending lists the differences between the members' settings and the ring's zones, each with advice.
	Pending []string `json:"pending,omitempty"`
	// Unconfirmed is the change that waits for ConfirmZones, if any.
	Unconfirmed *ZoneChange `json:"unconfirmed,omitempty"`
}

// ZoneMembers is one zone and the names of its members, sorted.
type ZoneMembers struct {
	Name    string   `json:"name"`
	Members []string `json:"members"`
}

// Equal reports whether two zones have the same name and members.
func (z ZoneMembers) Equal(other ZoneMembers) bool {
	return z.Name == other.Name && slices.Equal(z.Members, other.Members)
}

// ZoneChange is a ring change that would lower the number of copies because of the resulting zones.
type ZoneChange struct {
	// ID identifies the change. Any other ring change gives it a new ID.
	ID string `json:"id"`
	// Joins names the nodes that would join.
	Joins []string `json:"joins,omitempty"`
	// Moves lists the members whose zone would change.
	Moves []ZoneMove `json:"moves,omitempty"`
	// Zones are the zones that would result.
	Zones        []ZoneMembers `json:"zones"`
	CopiesBefore int           `json:"copies_before"`
	CopiesAfter  int           `json:"copies_after"`
	// Message says why the change waits and what the operator can do.
	Message string `json:"message"`
}

// ZoneMove is the change of one member's zone. From is empty if the ring has no zones yet.
type ZoneMove struct {
	Member string `json:"member"`
	From   string `json:"from,omitempty"`
	To     string `json:"to"`
}
