package repair

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Anti-entropy runs continuously and at a bounded rate. In each pair of members, one initiates: it compares
// the keys that both own, repairs differences in both directions, and notifies the other when it has
// finished. When either member returns after a restart or an outage, the comparison starts at once and from
// the first key. Otherwise an interrupted comparison resumes where it stopped.

const (
	// minInterval is the minimum mean time between two comparisons with one member.
	minInterval = time.Minute
	// intervalPerCell lengthens the interval in proportion to the cells compared, so that anti-entropy uses
	// about 1% of a core however many cells there are.
	intervalPerCell = 400 * time.Microsecond
	// retryDelay is the delay after a failed comparison. It doubles up to minInterval.
	retryDelay = time.Second
)

// pair is the anti-entropy state of this member and one partner.
type pair struct {
	member    ring.Member
	initiator bool // this member runs the comparison, not the partner
	// behind is set if no comparison has completed since either member returned. returns counts how often
	// the partner has returned.
	behind  bool
	returns int
	// begun is set if the partner has started a comparison since then.
	begun bool
	// after is the last key compared, and scanned is the number of keys up to it.
	after   string
	scanned uint64
	// unsettled counts the keys up to after that could not be repaired.
	unsettled int
	due       time.Time
	fails     int
	round     bool // compared in the current round of all partners
	// compared is where the last complete comparison began. Both members keep it, so it survives the restart
	// of either.
	compared Checkpoint
	plan     plan // of the current comparison
	// fullDue is when all keys are next compared, or zero if that has not been scheduled.
	fullDue time.Time
}

// rewind makes the next comparison start at the first key.
func (p *pair) rewind() { p.after, p.scanned, p.unsettled, p.plan = "", 0, 0, plan{} }

// scheduleRetry schedules the next comparison after one that failed.
func (p *pair) scheduleRetry() {
	p.due = time.Now().Add(min(retryDelay<<min(p.fails, 6), minInterval))
	p.fails++
}

// run runs the comparisons that are due until the node stops.
func (r *Repairer) run() {
	if r.core.Store == nil {
		return // a client owns no keys
	}
	for {
		r.settleDead()
		for r.core.Context().Err() == nil {
			st, p := r.nextPair(nil)
			if p == nil {
				break
			}
			r.compare(r.core.Context(), st, p)
		}
		select {
		case <-r.kick:
		case <-tick.Next(core.IdleInterval):
		case <-r.core.Context().Done():
			return
		}
	}
}

func (r *Repairer) wake() {
	select {
	case r.kick <- struct{}{}:
	default:
	}
}

// nextPair returns the pair to compare next, or nil if none is due. Pairs that are behind come first. If
// running is not nil, nextPair returns only a pair that should preempt it.
func (r *Repairer) nextPair(running *pair) (*core.RingState, *pair) {
	st := r.core.State()
	if st == nil || !st.Purged() {
		return nil, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.updatePairs(st)
	best := running
	for _, p := range r.pairs {
		if !p.initiator || time.Now().Before(p.due) || !r.core.Peers.Alive(p.member.ID.Node()) {
			continue
		}
		if best == nil || p.behind && !best.behind || p.behind == best.behind && running == nil && p.due.Before(best.due) {
			best = p
		}
	}
	if best == running {
		return nil, nil
	}
	return st, best
}

// compare compares with one partner until it has covered all keys, fails, or is preempted.
func (r *Repairer) compare(ctx context.Context, st *core.RingState, p *pair) {
	env := compareEnv{ctx, r, st, p.member, r.limit}
	c := &antientropy.Comparison{Pair: env}
	r.mu.Lock()
	returns, after := p.returns, p.after
	c.Scanned, c.CatchingUp = p.scanned, p.behind
	r.active, r.fraction = p, 0
	r.mu.Unlock()
	whole := false
	todo, err := r.planComparison(env, p, returns)
	if err == nil {
		c.Partial, c.Keys = todo.partial, todo.keys
		total := uint64(len(todo.keys))
		if !todo.partial {
			total = r.estimateCells()
		}
		whole, err = r.compareRanges(env, c, p, returns, after, total)
	}
	if c.Received+c.Given+c.Left > 0 {
		r.core.Log.Info("repaired copies that differed", "with", p.member.Name, "received", c.Received, "given", c.Given, "unsettled", c.Left, "ranges", c.Ranges, "differing", c.Differing)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.active = nil
	switch {
	case p.returns != returns:
		return // OnGossip has already rescheduled it from the first key
	case whole:
		r.finishComparison(p)
	case err == nil: // some keys could not be repaired
		p.rewind()
		p.scheduleRetry()
	case !errors.Is(err, errPreempted):
		r.core.Log.Debug("anti-entropy comparison interrupted", "with", p.member.Name, "error", err)
		if p.after == "" { // it reached the last key, but the partner was not notified
			p.rewind()
		}
		p.scheduleRetry()
	}
}

// errPreempted ends a routine comparison because another partner has returned.
var errPreempted = errors.New("preempted by a more urgent comparison")

// compareRanges continues a comparison range by range. It reports whether all keys were compared and the
// partner was notified. If some keys could not be repaired, it returns false and no error.
func (r *Repairer) compareRanges(env compareEnv, c *antientropy.Comparison, p *pair, returns int, after string, total uint64) (whole bool, err error) {
	unsettled, start := 0, Checkpoint{}
	for more := true; more; {
		left := c.Left
		if after, more, err = c.Next(after); err != nil {
			return false, err
		}
		r.mu.Lock()
		returned := p.returns != returns
		if !returned {
			p.after, p.scanned = after, c.Scanned
			p.unsettled += c.Left - left
			unsettled, start = p.unsettled, p.plan.start
			if total > 0 {
				r.fraction = min(float64(c.Scanned)/float64(total), 1)
			}
		}
		r.mu.Unlock()
		if returned {
			return false, errMustRestart
		}
		if !more {
			break
		}
		if _, other := r.nextPair(p); other != nil {
			return false, errPreempted
		}
	}
	if unsettled > 0 {
		return false, nil
	}
	req := &ComparedRequest{Epoch: env.epoch(), From: r.core.ID.Bytes()}
	if start != (Checkpoint{}) {
		req.Start = &start
	}
	if err = env.call(core.CallCompared, req, nil); err != nil {
		return false, fmt.Errorf("notifying the partner of completion: %w", err)
	}
	return true, nil
}

// initiates reports whether self, and not other, runs their comparisons. Each member initiates with about
// half of its partners.
func initiates(self, other ring.ID) bool {
	odd := uint64(self.Node()^other.Node())&1 == 1
	return self.Compare(other) < 0 != odd
}

// partners returns the members that this one compares with. In a joint configuration these are the members
// of Old, because a joining member copies everything anyway. In a forced joint configuration there are
// none, because no register can be settled.
func (r *Repairer) partners(st *core.RingState) []ring.Member {
	conf := st.Placement.Configuration()
	side := &conf.New
	if conf.Joint() {
		side = conf.Old
	}
	if !st.Member || !side.Has(r.core.ID) || conf.Joint() && conf.Forced {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(side.Members), func(m ring.Member) bool { return m.ID == r.core.ID })
}

// updatePairs rebuilds the pairs if the configuration has changed. A new final configuration makes every
// pair due for a full comparison. The caller must hold r.mu.
func (r *Repairer) updatePairs(st *core.RingState) {
	conf := st.Placement.Configuration()
	if conf.Epoch <= r.epoch {
		return
	}
	before := r.pairs
	r.epoch, r.pairs = conf.Epoch, map[ring.ID]*pair{}
	for _, m := range r.partners(st) {
		p := &pair{member: m, initiator: initiates(r.core.ID, m.ID), behind: true}
		if old := before[m.ID]; old != nil && conf.Joint() {
			p.behind = old.behind
			p.due = old.due
		}
		r.pairs[m.ID] = p
	}
}

// OnGossip schedules an immediate comparison with a partner that has restarted or become reachable again.
func (r *Repairer) OnGossip(g gossip.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g.State != gossip.Alive {
		delete(r.seen, g.ID)
		return
	}
	boot, known := r.seen[g.ID]
	r.seen[g.ID] = g.Boot
	if p := r.pairs[g.ID]; p != nil && (!known || boot != g.Boot) {
		p.rewind()
		p.behind, p.begun, p.due, p.fails = true, false, time.Time{}, 0
		p.returns++
		r.wake()
	}
}

// noteBegun records that a partner has started a comparison with this member.
func (r *Repairer) noteBegun(st *core.RingState, id ring.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.updatePairs(st)
	if p := r.pairs[id]; p != nil {
		p.begun = true
	}
}

// ComparedRequest notifies a member that all keys it shares with the sender have been compared.
type ComparedRequest struct {
	Epoch uint64
	From  []byte // the sender's ID
	// Start is where the comparison began.
	Start *Checkpoint `codec:",omitempty"`
}

// errMustRestart means that a member has returned since the comparison began.
var errMustRestart = errors.New("the comparison must start over")

func (r *Repairer) onCompared(req *ComparedRequest) error {
	st, err := r.core.RequireOwner(req.Epoch)
	if err != nil {
		return err
	}
	id, err := ring.IDFromBytes(req.From)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.updatePairs(st)
	p := r.pairs[id]
	if p == nil || !p.begun {
		return &mesh.RemoteError{Code: core.CodeRefused, Message: errMustRestart.Error()}
	}
	if p.begun = false; req.Start != nil {
		p.plan.start = *req.Start
	}
	r.finishComparison(p)
	return nil
}

// finishComparison records a complete comparison with a partner. The caller must hold r.mu.
func (r *Repairer) finishComparison(p *pair) {
	interval := comparisonInterval(p.scanned, len(r.pairs))
	p.due, p.compared = time.Now().Add(interval/2+rand.N(interval)), p.plan.start
	if !p.plan.partial {
		p.fullDue = time.Now().Add(fullIntervals * interval)
	}
	p.rewind()
	p.behind, p.round, p.fails = false, true, 0
	for _, other := range r.pairs {
		if !other.round {
			return
		}
	}
	r.lastRound = time.Now()
	for _, other := range r.pairs {
		other.round = false
	}
	sawDead := r.fencing.TakeSawDead()
	r.settleDue = r.settleDue || sawDead && r.sawDead
	r.sawDead = sawDead
}

// comparisonInterval returns the mean time between two comparisons with one partner. A full comparison scans
// all cells, even if the two members share few. The interval therefore grows with the number of partners,
// so that a member runs as many comparisons in any ring as in a ring of three.
func comparisonInterval(scanned uint64, partners int) time.Duration {
	return max(minInterval, time.Duration(scanned)*intervalPerCell) * time.Duration(max(partners, 2)) / 2
}

// settleDead has the owners decide on the writes of former lock holders that this member considers dead, if
// that is due.
func (r *Repairer) settleDead() {
	r.mu.Lock()
	due := r.settleDue
	r.settleDue = false
	r.mu.Unlock()
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(r.core.Context(), minInterval)
	defer cancel()
	if err := r.fencing.SettleDead(ctx); err != nil && r.core.Context().Err() == nil {
		r.core.Log.Debug("could not settle writes of former lock holders; will retry", "error", err)
	}
}

// countReceived counts copies repaired on this member, and countGiven those repaired on others.
func (r *Repairer) countReceived(n int) {
	r.received.Add(uint64(n))
	r.count("received", n)
}

func (r *Repairer) countGiven(n int) {
	r.given.Add(uint64(n))
	r.count("given", n)
}

func (r *Repairer) count(what string, n int) {
	if m := r.core.Metrics; m != nil && n > 0 {
		m.IncrCounter([]string{"repair", what}, float32(n))
	}
}

// Status reports the progress of anti-entropy.
func (r *Repairer) Status() *ringadmin.RepairStatus {
	s := &ringadmin.RepairStatus{Received: r.received.Load(), Given: r.given.Load(), LastSeconds: -1}
	st := r.core.State()
	r.mu.Lock()
	defer r.mu.Unlock()
	if st != nil {
		r.updatePairs(st)
	}
	if r.active != nil {
		s.Running, s.With, s.Done = true, r.active.member.Name, r.fraction
	}
	for _, p := range r.pairs {
		if p.behind {
			s.Behind = append(s.Behind, p.member.Name)
		}
	}
	slices.Sort(s.Behind)
	if !r.lastRound.IsZero() {
		s.LastSeconds = time.Since(r.lastRound).Seconds()
	}
	return s
}
