package pgsocket

import (
	"crypto/rand"
	"sync"
)

// A cancelKey names a connection in a request to cancel its statement. It is random, because such a request can be
// meant for an earlier process of the agent.
type cancelKey [8]byte

// register gives a connection a key, which is valid until unregister is called.
func (s *Server) register(c *conn) (key cancelKey, unregister func()) {
	rand.Read(key[:])
	s.byKey.Store(key, c)
	return key, func() { s.byKey.Delete(key) }
}

// A delivery orders the requests to cancel, which arrive on other connections, with the answer to a write.
type delivery struct {
	sync.Mutex
	// term is the write's term from when its answer is sent until the next request, and otherwise nil.
	term *claim
	// uncancelable is set if any request to cancel ends that term. It then counts from the start of the write.
	uncancelable bool
	// early and late are set by a request to cancel that finds the answer unread, and read.
	early, late bool
}

func (d *delivery) cancellations() (early, late bool) {
	d.Lock()
	defer d.Unlock()
	return d.early, d.late
}

// expectNoCancel records the start of a write that the driver is not known to abandon. The term may be nil.
func (d *delivery) expectNoCancel(term *claim) {
	d.Lock()
	defer d.Unlock()
	d.term, d.uncancelable = term, true
}

// confirm records a further request, which a driver makes only once it has the previous answer.
func (d *delivery) confirm() {
	d.Lock()
	defer d.Unlock()
	d.term = nil
}

// cancel handles a request to cancel. That can overtake its statement, so no later write of the connection succeeds.
func (s *Server) cancel(key cancelKey) {
	found, ok := s.byKey.Load(key)
	if !ok {
		return
	}
	c := found.(*conn)
	s.noteCancel(c)
	c.noteGivenUp()
	d := &c.delivery
	d.Lock()
	defer d.Unlock()
	if holds(checkCanceled) {
		c.giveUp()
	}
	switch {
	case d.term == nil:
	case d.uncancelable:
		if holds(deposeCanceled) {
			s.depose(d.term, abandonedWrite)
		}
	case !c.isPredictable() && holds(deposeOtherDriver):
		s.depose(d.term, unpredictable)
	case c.tracker.Unread():
		d.early = true
	default:
		d.late = true
	}
}
