package restart

import (
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Member is the environment of a rejoining member.
type Member interface {
	Now() time.Duration
	// Configuration returns the configuration that the member has entered or is about to enter.
	Configuration() *ring.Configuration
	// Alive returns the other nodes of the ring that gossip considers alive.
	Alive() []ring.ID
	// Ask asks members what they have seen of this one. The result omits members that do not answer in
	// time. An error aborts the rejoin.
	Ask(members []ring.ID) (map[ring.ID]Seen, error)
	// DirState returns the directory's numbers at its first start since the member was last admitted. Every
	// start advances those numbers, even one that fails, so they are saved together with the start counter.
	DirState() DirState
	// Rejected is called with the reason that another member rejects the directory. Rejoin returns its error.
	Rejected(by ring.ID, why *StaleError) error
	// Open makes the member enter its configuration.
	Open() error
	// Admit admits the member to quorums, and makes it replace its previous incarnation. It first discards
	// the saved numbers that DirState returns.
	Admit() error
	Sleep(d time.Duration) error
}

// DirState is the state of a data directory: its start counter and its marks.
type DirState struct{ Boot, Marks uint64 }

// Timeouts holds the timeouts and intervals of a rejoin.
type Timeouts struct {
	// Interval is the time between requests to members that have not answered. IdleInterval replaces it once the
	// member has been admitted.
	Interval, IdleInterval time.Duration
	// OpenAfter is how long the member waits for a majority before it opens. After OpenEarlyAfter, it is
	// enough that all nodes that gossip considers alive have answered, provided that there is at least one
	// answer.
	OpenEarlyAfter, OpenAfter time.Duration
	// AskTimeout is how long the member keeps asking other members in the background. It continues at least until
	// a quorum has answered.
	AskTimeout time.Duration
}

// DefaultTimeouts holds the timeouts that a node uses.
var DefaultTimeouts = Timeouts{Interval: 50 * time.Millisecond, IdleInterval: time.Second, OpenEarlyAfter: time.Second, OpenAfter: 3 * time.Second, AskTimeout: time.Minute}

// Restart is the state of one start of a member. Its methods Rejoin and AnnounceMarks run concurrently.
type Restart struct {
	Self        ring.ID
	Incarnation Incarnation
	// Marks bounds what earlier incarnations have announced. It is that of DirState, or 0 for a new member.
	Marks uint64
	Timeouts

	mu                 sync.Mutex
	answered           map[ring.ID]bool // members that have reported what they have seen; only Rejoin writes it
	admitted, rejoined bool
	told               map[ring.ID]told
}

// MarkRejoined allows the marks to be announced to all members. It is called when the rejoin has finished, or if
// the member does not need to rejoin.
func (r *Restart) MarkRejoined() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.admitted, r.rejoined = true, true
}

// mayAnnounce reports whether the marks may be announced to a member. A member that has not answered yet
// would take the new marks as evidence against the directory. If this member is never admitted, all others
// would do so at its next start.
func (r *Restart) mayAnnounce(id ring.ID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.admitted && (r.rejoined || r.answered[id]) || !holds(ruleTell)
}

func (r *Restart) markAdmitted() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.admitted = true
}

func (r *Restart) markAnswered(id ring.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.answered == nil {
		r.answered = map[ring.ID]bool{}
	}
	r.answered[id] = true
}

// Rejoin runs the rejoin. It returns nil once the member has been admitted and has stopped asking the
// others.
func (r *Restart) Rejoin(m Member) error {
	self, p := r.Self, r.Timeouts
	had := m.DirState()
	hasAnswered := func(id ring.ID) bool { return r.answered[id] }
	open, admitted, confirmed := false, false, false
	for began := m.Now(); ; {
		var ask []ring.ID
		for _, id := range append(others(m.Configuration(), self), m.Alive()...) {
			if !r.answered[id] && !slices.Contains(ask, id) {
				ask = append(ask, id)
			}
		}
		answers, err := m.Ask(ask)
		if err != nil {
			return err
		}
		for _, id := range ask {
			seen, ok := answers[id]
			if !ok {
				continue
			}
			r.markAnswered(id)
			if why := seen.checkStale(had, r.Incarnation); why != nil {
				return m.Rejected(id, why)
			}
		}
		conf := m.Configuration()
		members, answered := others(conf, self), 0
		for _, id := range members {
			if r.answered[id] {
				answered++
			}
		}
		// Ask may have waited for a member that gossip has given up on in the meantime.
		all := !slices.ContainsFunc(m.Alive(), func(id ring.ID) bool { return !r.answered[id] })
		waited := m.Now() - began
		mayOpen := open || all && answered >= ring.Majority(len(members)) || all && len(r.answered) > 0 && waited > p.OpenEarlyAfter || waited > p.OpenAfter
		if !admitted && mayOpen && (Enough(conf, self, hasAnswered) || !holds(ruleEnough)) {
			if err := m.Admit(); err != nil {
				return err
			}
			admitted = true
			r.markAdmitted()
		}
		if !open && mayOpen {
			if err := m.Open(); err != nil {
				return err
			}
			open = true
		}
		// If Old alone has admitted the member and cannot roll back, the joiners must still get to reject it.
		confirmed = confirmed || quorumAnswered(conf, self, hasAnswered)
		if admitted && confirmed && waited > p.AskTimeout {
			r.MarkRejoined()
			return nil
		}
		interval := p.Interval
		if admitted {
			interval = p.IdleInterval
		}
		if err := m.Sleep(interval); err != nil {
			return err
		}
	}
}

// Enough reports whether enough members have answered to admit self: a quorum or, during a ring change, all
// of Old if that includes self. Old may roll the change back alone, but only once its members are admitted.
// If Old has one member, nobody checks its directory first, as in the ring of one that it may return to.
func Enough(conf *ring.Configuration, self ring.ID, answered func(ring.ID) bool) bool {
	silent := func(m ring.Member) bool { return m.ID != self && !answered(m.ID) }
	return quorumAnswered(conf, self, answered) || conf.Joint() && conf.Old.Has(self) && !slices.ContainsFunc(conf.Old.Members, silent)
}

// quorumAnswered reports whether the members that have answered, together with self, are a
// majority of all members. If placement uses zones, a majority of every key's owners is also enough, because
// only that remains of a ring that has lost a zone with most of its members.
func quorumAnswered(conf *ring.Configuration, self ring.ID, answered func(ring.ID) bool) bool {
	members, present := others(conf, self), 1
	for _, id := range members {
		if answered(id) {
			present++
		}
	}
	if present >= ring.Majority(len(members)+1) {
		return true
	}
	zoneAware := conf.New.ZoneAware() || conf.Old != nil && conf.Old.ZoneAware()
	return zoneAware && conf.Covers(func(m ring.Member) bool { return m.ID == self || answered(m.ID) })
}

// others returns the members of a configuration except self.
func others(conf *ring.Configuration, self ring.ID) (ids []ring.ID) {
	for _, m := range conf.All() {
		if m.ID != self {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
