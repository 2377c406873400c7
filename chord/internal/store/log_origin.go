package store

// firstBoot is the boot count of a store that was just created.
const firstBoot = 1

// LogOrigin returns the position before the first cell that the store ever wrote. It returns false if the log
// does not reach back that far, because it was trimmed or began later.
func (s *Store) LogOrigin() (LogPosition, bool) { return s.changes.origin() }

func (l *changeLog) origin() (LogPosition, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.segments[0].start != firstBoot<<bootBits {
		return LogPosition{}, false
	}
	return LogPosition{Log: l.segments[0].log, Number: l.segments[0].start}, true
}
