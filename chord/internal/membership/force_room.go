package membership

import (
	"math"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// liveFraction is the part of another survivor's tables that counts as data to copy. Equal replicas differ in size by
// what their compactions have not removed yet.
const liveFraction = 0.9

// checkRoom fails if the copies of a forced removal would not fit on a survivor's disk. The ring would then serve
// nothing until that disk is enlarged. The estimate is meant to be low, because a refusal prolongs an outage too.
//
// If the survivors' sizes disagree, either the smaller one has missed writes, or the larger one has missed deletes.
// Only a full member is assumed to have missed writes, because it rejects them.
func checkRoom(current, forced *ring.Configuration, replies map[ring.ID]*ProgressReply) error {
	before, after := ownedFractions(current), ownedFractions(forced)
	smallest, largest := math.Inf(1), 0.0 // the size of all keys, extrapolated from one survivor's part
	lost := 1.0                           // the fraction of the keys that no survivor has
	for _, m := range forced.New.Members {
		reply := replies[m.ID]
		if reply == nil {
			continue
		}
		held := before[m.ID]
		if held == 0 || current.Joint() || !reply.Clean {
			held = 1 // It may have keys that it does not own.
		}
		lost *= 1 - held
		size := float64(reply.DataBytes) / held
		smallest, largest = min(smallest, size), max(largest, size)
	}
	for _, m := range forced.New.Members {
		reply := replies[m.ID]
		if reply == nil || reply.Room == 0 {
			continue
		}
		size := smallest
		if reply.Full {
			size = max(size, largest*liveFraction)
		}
		needed := size*(1-lost)*after[m.ID] - float64(reply.DataBytes)
		if needed > float64(reply.Room) {
			return backend.Errorf(backend.NotReady, "", "%q would have to copy about %.0f MiB, and has room for %d MiB. Enlarge its disk, "+
				"or remove other programs' files from it, and try again. If many keys were deleted or overwritten, chord-plugin compact "+
				"at each survivor may be enough. Nothing was changed", m.Name, needed/(1<<20), reply.Room>>20)
		}
	}
	return nil
}

// ownedFractions returns the fraction of all keys that each member of conf.New owns.
func ownedFractions(conf *ring.Configuration) map[ring.ID]float64 {
	owned := map[ring.ID]float64{}
	for i, share := range ring.NewPlacement(conf).Shares() {
		owned[conf.New.Members[i].ID] = share * float64(conf.New.Copies())
	}
	return owned
}
