package store

import "fmt"

// A store whose damage cannot be repaired in place can still serve safely. No read returns wrong data, and the rows
// that only this member has, such as its promises, are also in memory until it stops.

// Abandon gives the store up, because its damage cannot be repaired in place, and returns an error that wraps
// ErrDamaged. The store fails with that error: at once, or as DeferAbandon has arranged.
func (s *Store) Abandon(reason string) error {
	return s.damage.abandon(fmt.Errorf("%w: %s", ErrDamaged, reason))
}

// DeferAbandon keeps an abandoned store that is Damaged serving until dispensable returns true, and for good if the
// damage goes away before that. The store calls dispensable about once a second, on a goroutine that Close waits for.
func (s *Store) DeferAbandon(dispensable func() bool) {
	s.damage.mu.Lock()
	defer s.damage.mu.Unlock()
	s.damage.dispensable = dispensable
}

func (l *damageList) abandon(why error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dispensable == nil || !l.store.Damaged() {
		l.store.disk.fail(why)
		return l.store.disk.err()
	}
	l.abandoned = why
	notify(l.wake)
	return fmt.Errorf("%w; the member will start over once the others have a quorum of every key", why)
}

// failIfDispensable fails the store if it is abandoned and nobody needs it.
func (l *damageList) failIfDispensable() {
	l.mu.Lock()
	why, dispensable := l.abandoned, l.dispensable
	l.mu.Unlock()
	if why != nil && (dispensable == nil || dispensable()) {
		l.store.disk.fail(why)
	}
}

// checkVital returns ErrDamaged if a table has lost rows that cannot be copied or rebuilt.
func (t *table) checkVital() error {
	if !t.loses(vitalRows...) {
		return nil
	}
	return fmt.Errorf("%w: %s has lost rows that no other member has, such as promises: %v",
		ErrDamaged, t.file, t.fault)
}
