package register

// reservedBallot allows a proposer to skip Prepare once: a quorum of owners accepted the cell at ballot
// accepted, and promised ballot next to this node. An Accept at exactly next is safe, and succeeds unless
// another node has prepared the key since. A reservation is only a cache, so losing it costs no more than a
// round trip.
type reservedBallot struct {
	next, accepted Ballot
}

// reservations holds the newest reserved ballots of a shard, by key.
type reservations struct {
	max   int
	byKey map[string]reservedBallot
	order []reservationEntry // oldest first; only the last entry for a key counts
}

type reservationEntry struct {
	key  string
	next Ballot
}

func newReservations(max int) reservations {
	return reservations{max: max, byKey: map[string]reservedBallot{}}
}

func (l *reservations) put(key string, v reservedBallot) {
	l.byKey[key] = v
	l.order = append(l.order, reservationEntry{key, v.next})
	for len(l.order) > 2*l.max || len(l.byKey) > l.max {
		oldest := l.order[0]
		l.order = l.order[1:]
		if l.byKey[oldest.key].next == oldest.next {
			delete(l.byKey, oldest.key)
		}
	}
}

// take removes and returns the reservation for key, because a ballot may be used only once.
func (l *reservations) take(key string) (reservedBallot, bool) {
	v, ok := l.byKey[key]
	delete(l.byKey, key)
	return v, ok
}
