package feed

import "github.com/chord-plugin/chord-plugin/backend"

// The size of a page is unknown until it has arrived, and one write can wake hundreds of calls. A call therefore reserves
// room before it requests full pages. Most calls have little to read, and must not take that room from those that have
// much: beyond half of the budget, a call gets a reservation only once it has filled a short page.

const (
	// maxPageBytes limits the keys that the full pages of all calls on a node could have together.
	maxPageBytes = 64 << 20
	// shortPage is how many entries a call requests from each log without a reservation.
	shortPage = 32
)

// pageBytes returns how much a call reserves for a full page from each of the members.
func pageBytes(members int) int64 {
	return int64(min(members*maxKeyBytes, backend.MaxChangedKeys*backend.DefaultMaxKeySize))
}

// tryReserveSpare is like tryReserve, for a call that may not need full pages. It leaves half of the budget free.
func (r *callRing) tryReserveSpare(members int) bool {
	if r.reserved == 0 && r.feed.pages.TryAcquire(pageBytes(members)+maxPageBytes/2) {
		r.feed.pages.Release(maxPageBytes / 2)
		r.reserved = pageBytes(members)
	}
	return r.reserved > 0
}

// tryReserve reports whether the call may request full pages, until it calls release.
func (r *callRing) tryReserve(members int) bool {
	if r.reserved == 0 && r.feed.pages.TryAcquire(pageBytes(members)) {
		r.reserved = pageBytes(members)
	}
	return r.reserved > 0
}

// reserve waits until the call may request full pages.
func (r *callRing) reserve(members int) error {
	if r.reserved == 0 {
		if r.feed.pages.Acquire(r.Ctx, pageBytes(members)) != nil {
			return r.endedError()
		}
		r.reserved = pageBytes(members)
	}
	return nil
}

// release ends the reservation of a call that returns, or waits for a change.
func (r *callRing) release() {
	r.feed.pages.Release(r.reserved)
	r.reserved = 0
}
