package tombstone

import (
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Deletion identifies a tombstone by its key and the ballot at which it was accepted.
type Deletion struct {
	Key      string
	Accepted register.Ballot
}

// Ring is the environment that the procedure runs on. Calls block, and fail if the member does not answer
// in time.
type Ring interface {
	// Forgettable returns a member's epoch, and its result of register.Shard.Forgettable for each tombstone.
	Forgettable(member ring.Node, of []Deletion) (epoch uint64, yes []bool, err error)
	// Send makes a member adopt this node's cells for the given keys. It returns once the member has
	// adopted them or has failed to.
	Send(member ring.Node, epoch uint64, keys []string) error
	// Drop calls register.Shard.Forget at a member.
	Drop(member ring.Node, epoch uint64, of []Deletion) error
	// Each calls do for 0 to n-1 with bounded concurrency, waits for the calls, and returns the first
	// error.
	Each(n int, do func(i int) error) error
}

// MaxBatch is the maximum number of tombstones in one request to a member.
const MaxBatch = 256

// Forget collects those of the tombstones in old that all of their owners in p hold, after sending them to
// owners that lack them. It returns the tombstones that the owners were told to forget, and any errors from
// sending tombstones.
func Forget(r Ring, p *ring.Placement, old []Deletion) (forgotten []Deletion, err error) {
	for part := range slices.Chunk(old, MaxBatch) {
		f := newCollector(r, p, part)
		err = errors.Join(err, f.gather())
		forgotten = append(forgotten, f.drop()...)
	}
	return forgotten, err
}

// collector collects one batch of tombstones, which it identifies by their indexes in old.
type collector struct {
	ring   Ring
	epoch  uint64
	old    []Deletion
	groups []ring.Group
	// held is, for each tombstone, the bit set of the owners in its group that hold it or have forgotten
	// it. It stays valid until the epoch ends.
	held []uint16
}

// share lists the tombstones that one owner is asked about.
type share struct {
	owner ring.Node
	of    []int
}

func newCollector(r Ring, p *ring.Placement, old []Deletion) *collector {
	f := &collector{ring: r, epoch: p.Configuration().Epoch, old: old, held: make([]uint16, len(old))}
	for i := range old {
		f.groups = append(f.groups, p.Group(old[i].Key))
	}
	return f
}

// gather determines which owners hold each tombstone, and sends the tombstones to those that lack them.
func (f *collector) gather() error {
	lacking := f.queryOwners(f.shares(func(int) bool { return true }))
	if len(lacking) == 0 {
		return nil
	}
	err := f.give(lacking)
	if holds(ruleAskAgain) {
		f.queryOwners(lacking)
		return err
	}
	for _, s := range lacking {
		f.record(s, slices.Repeat([]bool{true}, len(s.of)))
	}
	return err
}

// drop tells all owners to forget the tombstones that all of them hold, and returns those tombstones. An
// owner that misses the request keeps its tombstones until a later collection.
func (f *collector) drop() (forgotten []Deletion) {
	everywhere := func(i int) bool {
		if !holds(ruleAll) {
			return f.groups[i].Quorum(f.held[i])
		}
		return f.held[i] == f.groups[i].All()
	}
	shares := f.shares(everywhere)
	_ = f.ring.Each(len(shares), func(i int) error {
		_ = f.ring.Drop(shares[i].owner, f.epoch, f.deletions(shares[i]))
		return nil
	})
	for i := range f.old {
		if everywhere(i) {
			forgotten = append(forgotten, f.old[i])
		}
	}
	return forgotten
}

// shares groups the selected tombstones by owner.
func (f *collector) shares(some func(i int) bool) (shares []share) {
	at := map[ring.Node]int{}
	for i := range f.old {
		if !some(i) {
			continue
		}
		for _, o := range f.groups[i].Owners() {
			if _, ok := at[o]; !ok {
				at[o] = len(shares)
				shares = append(shares, share{owner: o})
			}
			s := &shares[at[o]]
			s.of = append(s.of, i)
		}
	}
	return shares
}

func (f *collector) deletions(s share) []Deletion {
	of := make([]Deletion, len(s.of))
	for j, i := range s.of {
		of[j] = f.old[i]
	}
	return of
}

// queryOwners asks owners which tombstones they hold. It returns the tombstones that the responding owners lack.
func (f *collector) queryOwners(shares []share) (lacking []share) {
	type answer struct {
		epoch uint64
		yes   []bool
	}
	answers := make([]answer, len(shares))
	_ = f.ring.Each(len(shares), func(i int) error {
		if epoch, yes, err := f.ring.Forgettable(shares[i].owner, f.deletions(shares[i])); err == nil && len(yes) == len(shares[i].of) {
			answers[i] = answer{epoch, yes}
		}
		return nil
	})
	for i, a := range answers {
		if !holds(ruleEpoch) {
			f.epoch = max(f.epoch, a.epoch)
		}
		if a.epoch != f.epoch {
			continue
		}
		if lacks := f.record(shares[i], a.yes); len(lacks.of) > 0 {
			lacking = append(lacking, lacks)
		}
	}
	return lacking
}

// record records an owner's answers and returns the tombstones that it lacks.
func (f *collector) record(s share, yes []bool) (lacks share) {
	lacks.owner = s.owner
	if !holds(ruleEach) && slices.Contains(yes, true) {
		yes = slices.Repeat([]bool{true}, len(yes))
	}
	for j, y := range yes {
		i := s.of[j]
		if y {
			f.held[i] |= 1 << f.groups[i].Index(s.owner)
		} else {
			lacks.of = append(lacks.of, i)
		}
	}
	return lacks
}

// give sends owners the tombstones that they lack.
func (f *collector) give(lacking []share) error {
	errs := make([]error, len(lacking))
	_ = f.ring.Each(len(lacking), func(i int) error {
		keys := make([]string, len(lacking[i].of))
		for j, t := range lacking[i].of {
			keys[j] = f.old[t].Key
		}
		errs[i] = f.ring.Send(lacking[i].owner, f.epoch, keys)
		return nil
	})
	return errors.Join(errs...)
}
