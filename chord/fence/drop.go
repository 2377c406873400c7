package fence

import (
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// errChanging says that no drop can begin now.
var errChanging = errors.New("the ring's members are changing")

// DropRing is what a drop runs on. Its configuration must have level 3 or above.
type DropRing interface {
	Ring
	// Confirm is Install that also returns a timestamp which no ballot is above that the member had
	// promised when it took the entry.
	Confirm(member ring.Node, e register.FenceEntry) (epoch uint64, known register.FenceEntry, bound uint64, err error)
}

// Drop removes the fence of a lock as far as it was raised with tokens up to token. A fence with a
// newer token stays in force. It needs all members, and is tried until the caller's time is over.
// After an error the drop may have begun; the next Drop or FinishDrop ends it.
//
// The caller has read the token from the fence, and afterwards has seen that nobody holds the lock.
func Drop(r DropRing, lock string, token uint64) error {
	return retry(r, lock, func() error {
		for {
			d, err := loadDrop(r)
			switch {
			case err != nil:
			case d.UnderWay():
				err = end(r, d)
			case d.Covers(lock, token):
				spread(r, d.Entry())
				return nil
			default:
				err = begin(r, d, lock, token)
			}
			if err != nil {
				return err
			}
		}
	})
}

// FinishDrop ends the drop of a lock's fence if one is under way. It needs all but f members.
func FinishDrop(r DropRing, lock string) error {
	return retry(r, lock, func() error {
		d, err := loadDrop(r)
		if err != nil || !d.UnderWay() || !d.Covers(lock, d.Token) {
			return err
		}
		return end(r, d)
	})
}

// retry calls try until it succeeds or the caller's time is over.
func retry(r Ring, lock string, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		if over := r.Sleep(pause); over != nil {
			return fmt.Errorf("drop the fence of lock %q: %w", lock, errors.Join(err, over))
		}
	}
}

// begin begins a drop once all members know the fence, and that the previous drop has ended.
func begin(r DropRing, previous storedDrop, lock string, token uint64) error {
	conf := r.Placement().Configuration()
	if conf.Joint() {
		return errChanging
	}
	e, _, err := load(r, lock)
	switch {
	case err != nil:
		return err
	case e.Drop != previous.FenceDrop:
		return errAgain
	case e.Empty():
		e = previous.Entry()
	}
	by, _, err := confirm(r, conf, e)
	if err != nil {
		return err
	}
	if all := len(conf.All()); len(by) < all {
		return fmt.Errorf("only %d of %d members answered", len(by), all)
	}
	return previous.replace(r, register.FenceEntry{Key: lock, Drop: previous.Begin(lock, token)})
}

// end ends a drop once all but f members know that it has begun. The caller tells them of the end, or
// they learn of it from each other.
func end(r DropRing, d storedDrop) error {
	conf := r.Placement().Configuration()
	by, bound, err := confirm(r, conf, d.Entry())
	if err != nil {
		return err
	}
	if err := allButF(conf, by); err != nil {
		return err
	}
	if err := erase(r, d); err != nil {
		return err
	}
	return d.replace(r, d.End(bound).Entry())
}

// erase removes what a drop covers from the lock's fence register.
func erase(r Ring, d storedDrop) error {
	e, index, err := read(r, register.FenceKey(d.lock))
	left := d.Without(e)
	if err != nil || left.Try == e.Try && left.Sealed == e.Sealed {
		return err
	}
	// If the drop ended before that read, the register may hold a fence that was raised since.
	switch now, err := loadDrop(r); {
	case err != nil:
		return err
	case now.Step != d.Step:
		return errAgain
	}
	_, err = store(r, left, index)
	return err
}

// confirm gives an entry to all members. It returns those that have it in the configuration's
// epoch and at the entry's step, and the highest of their bounds.
func confirm(r DropRing, conf *ring.Configuration, e register.FenceEntry) (by []ring.Node, bound uint64, err error) {
	members := conf.All()
	knows := make([]register.FenceEntry, len(members))
	bounds := make([]uint64, len(members))
	_ = r.Each(len(members), func(i int) error { // the caller counts who is missing
		if epoch, known, bound, err := r.Confirm(members[i].ID.Node(), e); err == nil && epoch == conf.Epoch {
			knows[i], bounds[i] = known, bound
		}
		return nil
	})
	for i, m := range members {
		if knows[i].Key == e.Key && knows[i].Drop == e.Drop {
			by, bound = append(by, m.ID.Node()), max(bound, bounds[i])
		}
	}
	return by, bound, catchUp(r, e.Drop, knows)
}
