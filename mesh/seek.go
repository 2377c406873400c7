package mesh

import (
	"cmp"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Seek gives the mesh a route to a client that is not connected to this node. Nobody dials a client, but it dials the
// members, so the route leads through one of those: at first the nearest, and with each further call the next one.
func (m *Mesh) Seek(client ring.ID) {
	t := m.table.Load()
	if len(t.members) == 0 || t.direct[client.Node()] != nil {
		return
	}
	members := slices.SortedFunc(slices.Values(t.members), ring.ID.Compare)
	next := slices.MinFunc(members, func(a, b ring.ID) int { return cmp.Compare(m.MinRTT(a.Node()), m.MinRTT(b.Node())) })
	if last, ok := m.learned.get(client.Node()); ok {
		next = members[(slices.Index(members, last.via.id)+1)%len(members)]
	}
	m.learned.put(client, t.direct[next.Node()])
}
