package fence

import (
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// errChanging means that no drop can begin, because a ring change is in progress.
var errChanging = errors.New("the ring's members are changing")

// DropRing is the environment that a drop runs on.
type DropRing interface {
	Ring
	// Confirm is like Install, but also returns an upper bound on the timestamps of the ballots that the
	// member had promised when it installed the entry.
	Confirm(member ring.Node, e register.FenceEntry) (epoch uint64, known register.FenceEntry, bound uint64, err error)
}

// Drop removes the fence of a lock, for tokens up to token. A fence with a newer token stays in force. Drop
// needs all members, and retries until the caller's deadline. After an error the drop may have begun, and
// the next Drop or FinishDrop completes it.
//
// The caller must have read the token from the fence, and must have seen afterward that the lock is free.
func Drop(r DropRing, lock string, token uint64) error {
	return retry(r, lock, func() error {
		for {
			d, err := loadDrop(r)
			switch {
			case err != nil:
			case d.InProgress():
				err = endDrop(r, d)
			case d.Covers(lock, token):
				broadcast(r, d.Entry())
				return nil
			default:
				err = beginDrop(r, d, lock, token)
			}
			if err != nil {
				return err
			}
		}
	})
}

// FinishDrop completes the drop of a lock's fence if one is in progress. It needs members that cover the
// ring.
func FinishDrop(r DropRing, lock string) error {
	return retry(r, lock, func() error {
		d, err := loadDrop(r)
		if err != nil || !d.InProgress() || !d.Covers(lock, d.Token) {
			return err
		}
		return endDrop(r, d)
	})
}

// retry calls try until it succeeds or the caller's deadline expires.
func retry(r Ring, lock string, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		if sleepErr := r.Sleep(retryInterval); sleepErr != nil {
			return fmt.Errorf("drop the fence of lock %q: %w", lock, errors.Join(err, sleepErr))
		}
	}
}

// beginDrop begins a drop once all members have confirmed the fence and the end of the previous drop.
func beginDrop(r DropRing, previous storedDrop, lock string, token uint64) error {
	conf := r.Placement().Configuration()
	if conf.Joint() {
		return errChanging
	}
	e, _, err := load(r, lock)
	switch {
	case err != nil:
		return err
	case e.Drop != previous.FenceDrop:
		return errRetry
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

// endDrop ends a drop once members that cover the ring know that it has begun. The members learn of the end
// from the caller or from each other.
func endDrop(r DropRing, d storedDrop) error {
	conf := r.Placement().Configuration()
	by, bound, err := confirm(r, conf, d.Entry())
	if err != nil {
		return err
	}
	if err := checkCovered(conf, by); err != nil {
		return err
	}
	if err := erase(r, d); err != nil {
		return err
	}
	return d.replace(r, d.End(bound).Entry())
}

// erase removes the attempts that a drop covers from the lock's fence register.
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
		return errRetry
	}
	_, err = store(r, left, index)
	return err
}

// confirm sends an entry to all members. It returns the members that have it in the configuration's epoch
// and at the entry's step, and the highest of their bounds.
func confirm(r DropRing, conf *ring.Configuration, e register.FenceEntry) (by []ring.Node, bound uint64, err error) {
	members := conf.All()
	knows := make([]register.FenceEntry, len(members))
	bounds := make([]uint64, len(members))
	askAll(r, len(members), func(i int) { // the caller counts the missing members
		if epoch, known, bound, err := r.Confirm(members[i].ID.Node(), e); err == nil && epoch == conf.Epoch {
			knows[i], bounds[i] = known, bound
		}
	})
	for i, m := range members {
		if knows[i].Key == e.Key && knows[i].Drop == e.Drop {
			by, bound = append(by, m.ID.Node()), max(bound, bounds[i])
		}
	}
	return by, bound, catchUp(r, e.Drop, knows)
}
