package txnsim

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
)

// owner expires sessions and keys at one node. Every node owns every key, but their rank differs by key.
type owner struct {
	r *run
	n *node
	// speed and start define the node's clock.
	speed float64
	start time.Duration
	// cells holds the node's copies, which may be stale.
	cells     map[string]register.Value
	lifetimes *session.Lifetimes
	// frozen is the time until which the node is stalled.
	frozen time.Duration
}

const (
	// tolerance is the maximum drift of a clock, relative to true time.
	tolerance = 0.0075
	ownerStep = 50 * time.Millisecond
	// expireBatch is how many due lifetimes a node handles per poll.
	expireBatch = 4
)

func (r *run) speed() float64 { return 1 + (2*r.Rand.Float64()-1)*tolerance }

// startOwners starts expiry on every node.
func (r *run) startOwners() {
	for _, n := range r.nodes {
		n.owner = &owner{r: r, n: n, speed: r.speed(), start: r.Between(0, 10*time.Minute), cells: map[string]register.Value{}}
		n.owner.restart()
		n.owner.poll()
	}
}

func (o *owner) restart() { o.lifetimes = session.NewLifetimes(ownerStep, 1000) }

// clock returns the node's monotonic clock.
func (o *owner) clock() time.Duration {
	return o.start + time.Duration(float64(o.r.Now)*o.speed)
}

// poll periodically refreshes the node's copies and expires the keys that are due.
func (o *owner) poll() {
	r := o.r
	r.After(r.Between(5*time.Millisecond, 25*time.Millisecond), func() {
		defer o.poll()
		if r.faulty && r.Chance(0.005) {
			o.frozen = r.Now + r.Between(0, time.Second)
		}
		if r.Now < o.frozen {
			return
		}
		for _, key := range slices.Sorted(maps.Keys(r.values)) {
			if r.Chance(0.8) {
				o.cells[key] = r.values[key]
			}
		}
		for _, key := range slices.Sorted(maps.Keys(o.cells)) {
			v := o.cells[key]
			if _, ok := r.values[key]; !ok {
				v = register.Value{}
				delete(o.cells, key)
			}
			o.lifetimes.Observe(o.clock(), key, &v)
		}
		for _, due := range o.lifetimes.Due(o.clock(), expireBatch, o.rank) {
			e := r.spawnPort(backgroundTimeout)
			e.n, e.expires, e.began = o.n, true, r.Now
			e.p.Spawn(func() { _ = session.Expire(o.n.c, e, due, r.named(e)) }, func() {})
		}
	})
}

// rank returns the node's position among the owners of key that are not stalled.
func (o *owner) rank(key string) (n int) {
	for i := range members {
		other := o.r.nodes[(o.r.primary[key]+i)%members]
		if other == o.n {
			break
		}
		if o.r.Now >= other.owner.frozen {
			n++
		}
	}
	return n
}

// named returns a function that asks each member for the keys that refer to a session.
func (r *run) named(e *port) session.Named {
	return func(id string) (keys []string, err error) {
		return keys, e.inOneEpoch(func() error {
			keys = nil
			return e.Each(members, func(m int) error {
				return e.call(false, func() {
					for _, key := range slices.Sorted(maps.Keys(r.values)) {
						v := r.values[key]
						if now, then := v.HolderSessions(); r.primary[key] == m && (now == id || then == id && !blindIndex) {
							keys = append(keys, key)
						}
					}
				})
			})
		})
	}
}
