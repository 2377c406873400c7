package costsim

// Cost is the work that a member has done.
type Cost struct {
	// Messages counts the messages sent and received. A member's messages to itself are free.
	Messages int
	// NetworkBytes is the encoded size of those messages, without the mesh's frame headers. The messages of
	// listings have no size.
	NetworkBytes int
	// Syncs counts disk syncs. Writes that arrive during a sync share the next one, as in the store.
	Syncs int
	// DiskBytes is the size of the keys, encoded cells and votes written, without the storage engine's overhead.
	DiskBytes int
}

// Total returns the sum of costs. It counts each message twice: at its sender and at its receiver.
func Total(costs []Cost) Cost { return combine(costs, func(a, b int) int { return a + b }) }

// Busiest returns the maximum of each count. The maxima may belong to different members.
func Busiest(costs []Cost) Cost { return combine(costs, func(a, b int) int { return max(a, b) }) }

func combine(costs []Cost, f func(a, b int) int) Cost {
	var all Cost
	for _, c := range costs {
		all = Cost{
			Messages: f(all.Messages, c.Messages), NetworkBytes: f(all.NetworkBytes, c.NetworkBytes),
			Syncs: f(all.Syncs, c.Syncs), DiskBytes: f(all.DiskBytes, c.DiskBytes),
		}
	}
	return all
}
