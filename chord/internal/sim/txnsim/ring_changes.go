package txnsim

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// changeRing changes the ring periodically. Keys move to other members.
func (r *run) changeRing() {
	r.After(r.Between(200*time.Millisecond, 2*time.Second), func() {
		if r.Now >= r.until {
			return
		}
		r.epoch++
		r.stats.RingChanges++
		for _, key := range slices.Sorted(maps.Keys(r.primary)) {
			if r.Chance(0.4) {
				r.primary[key] = r.Rand.IntN(members)
			}
		}
		r.changeRing()
	})
}

// inOneEpoch calls query, and repeats it if the ring changed in the meantime.
func (e *port) inOneEpoch(query func() error) error {
	for {
		epoch := e.w.epoch
		if err := query(); err != nil || epoch == e.w.epoch {
			return err
		}
	}
}

// outdated reports whether any of fences has been superseded.
func (w *world) outdated(fences []register.Fence) bool {
	return slices.ContainsFunc(fences, func(f register.Fence) bool { return w.inForce(f.Key) > f.Token })
}

func (w *world) inForce(lock string) uint64 {
	if raised := w.fences[lock]; len(raised) > 0 {
		return raised[len(raised)-1]
	}
	return 0
}

// raise raises a fence, unless a newer one is in force.
func (e *port) raise(f register.Fence) (raised bool, err error) {
	w := e.w
	err = e.call(true, func() {
		if raised = w.inForce(f.Key) < f.Token; raised {
			w.fences[f.Key] = append(w.fences[f.Key], f.Token)
			w.stats.Fences++
		}
	})
	return raised, err
}
