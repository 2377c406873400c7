package ringsim

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// maxPause bounds the steps of pausing the members for a consistent cut. For every third view, members
// resume on their own sooner than the coordinator can reach them all.
const maxPause = 100 * time.Millisecond

var errNotPaused = errors.New("member is not paused")

// pauseEnv is the environment in which cut.PauseAndView runs on a member that is asked to pause.
type pauseEnv struct {
	*process
	id    uint64
	by    *ring.Placement
	since uint64
}

// view is a member's cells at a cut, and the placement that it used then.
type view struct {
	cells map[string]register.Cell
	by    *ring.Placement
	since uint64 // the member's change counter when it was asked to pause
}

var _ cut.Member = pauseEnv{}

// Settle flushes the disk. In half of the runs it only waits for a random time, which leaves more writes in
// flight at the cut.
func (s pauseEnv) Settle() error {
	if k := s.node.sim.kernel; s.node.sim.seed%2 == 0 {
		s.wait(k.Between(0, maxPause/2), func(func()) {})
		return nil
	}
	if !s.wait(maxPause, s.node.disk.flush) {
		return errNotPaused
	}
	return nil
}

func (s pauseEnv) Pause() error {
	n, k := s.node, s.node.sim.kernel
	if n.pausedFor != 0 || n.placement != s.by || n.views[s.id] != nil { // a duplicate must not replace the view
		return errNotPaused
	}
	n.pausedFor = s.id
	boot, limit := n.boot, 2*maxPause
	if s.id%3 == 0 {
		limit = k.Between(time.Millisecond, maxPause/5)
	}
	k.After(limit, func() {
		if n.boot == boot {
			n.resume(s.id)
		}
	})
	return nil
}

func (s pauseEnv) Resume() { s.node.resume(s.id) }

func (s pauseEnv) OpenView() error {
	if s.node.pausedFor != s.id {
		return errNotPaused
	}
	s.node.views[s.id] = &view{maps.Clone(s.node.disk.cells), s.by, s.since}
	return nil
}

// resume ends the pause for view id, and reports whether the node was still paused for it.
func (n *node) resume(id uint64) bool {
	if n.pausedFor != id || !n.up {
		return false
	}
	held := n.deferred
	n.pausedFor, n.deferred = 0, nil
	for _, f := range held {
		f()
	}
	return true
}

// applyThen gives the shard an input and calls then once the shard has processed it.
func (n *node) applyThen(input func(now register.Now), then func()) {
	if n.up && n.pausedFor != 0 {
		n.deferred = append(n.deferred, func() { n.applyThen(input, then) })
		return
	}
	n.do(input)
	then()
}

// cutEnv is the environment in which a node takes a consistent cut and reads the members' views.
type cutEnv struct {
	txnEnv
	id uint64
	by *ring.Placement
	// cuts records when each member captured its view. Only the checker uses it.
	cuts map[ring.Node]time.Duration
}

var (
	_ cut.Members = cutEnv{}
	_ cut.Ring    = cutEnv{}
)

// pauseAttempts is how many times takeCut tries to pause the members together.
const pauseAttempts = 10

// snapshotReader reads a consistent cut.
type snapshotReader struct {
	*cut.Reader
	// when is the time of the cut: the last member captured its view then, and none had resumed yet.
	when time.Duration
}

// takeCut takes a consistent cut of the ring.
func (r txnEnv) takeCut() (at snapshotReader, err error) {
	n := r.node
	for range pauseAttempts {
		n.sim.nextView++
		v := cutEnv{r, n.sim.nextView, n.placement, map[ring.Node]time.Duration{}}
		var paused []ring.Node
		if paused, err = cut.PauseAll(v); err == nil {
			for _, member := range paused {
				at.when = max(at.when, v.cuts[member])
			}
			if at.Reader, err = cut.Begin(v, paused); err == nil && v.id%5 < 2 {
				err = at.DecideAhead("", int(v.id%3))
			}
			if !errors.Is(err, cut.ErrUndecided) {
				return at, err
			}
		}
		if err := r.Sleep(10 * time.Millisecond); err != nil {
			return at, err
		}
	}
	return at, err
}

func (v cutEnv) Placement() *ring.Placement { return v.by }

// broadcast sends a request to all members concurrently, and returns those that agree.
func (v cutEnv) broadcast(within time.Duration, at func(to *node, yes func())) (agreed []ring.Node) {
	s, from, all, over := v.node.sim, v.node.id, v.by.Configuration().All(), false
	all = slices.DeleteFunc(all, func(m ring.Member) bool { return !listEnv{v.txnEnv, v.by}.Usable(m.ID.Node()) })
	if conf := v.by.Configuration(); v.id%2 == 1 && len(all) == len(conf.All()) {
		slow := all[v.id/2%uint64(len(all))] // a real node also leaves out slow members
		isSlow := func(m ring.Member) bool { return m.ID == slow.ID || v.id%4 == 3 && m.Zone != "" && m.Zone == slow.Zone }
		if conf.Covers(func(m ring.Member) bool { return !isSlow(m) }) {
			all = slices.DeleteFunc(all, isSlow)
		}
	}
	v.wait(within, func(done func()) {
		for _, m := range all {
			id := m.ID.Node()
			s.network.deliver(from, id, false, func(to *node) {
				at(to, func() {
					s.network.deliver(id, from, false, func(*node) {
						if over || slices.Contains(agreed, id) {
							return // late or duplicate reply
						}
						if agreed = append(agreed, id); len(agreed) == len(all) {
							done()
						}
					})
				})
			})
		}
	})
	over = true
	return agreed
}

func (v cutEnv) Pause() []ring.Node {
	return v.broadcast(maxPause, func(to *node, yes func()) {
		if to.conf().Epoch != v.by.Configuration().Epoch {
			return
		}
		to.spawn(time.Second, func(p *process) {
			member := pauseEnv{p, v.id, to.placement, to.disk.counter()}
			resume, ok := p.suspendVotes(v.by.Configuration().Epoch)
			if ok && cut.PauseAndView(member) == nil {
				v.cuts[to.id] = to.sim.kernel.Now
				yes()
			}
			resume()
		})
	})
}

func (v cutEnv) Resume() []ring.Node {
	return v.broadcast(requestTimeout, func(to *node, yes func()) {
		kept := to.views[v.id]
		if to.resume(v.id) && kept != nil && kept.by == to.placement {
			yes()
		}
	})
}

// TombstonesRetained is false in runs that collect tombstones, because members may then collect one at any time.
func (v cutEnv) TombstonesRetained() bool { return !v.node.sim.forget }

// Changed reports nothing for every fourth view, whose keys are then decided as they are read.
func (v cutEnv) Changed(members []ring.Node) (keys []string, _ error) {
	if v.id%4 == 0 {
		return nil, nil
	}
	s, from := v.node.sim, v.node.id
	answered := map[ring.Node]bool{}
	v.wait(2*stragglerTimeout, func(done func()) {
		for _, m := range members {
			s.network.deliver(from, m, true, func(to *node) {
				var changed []string
				if kept := to.views[v.id]; kept != nil {
					changed, _ = to.disk.changesAfter(kept.since)
				}
				s.network.deliver(m, from, true, func(*node) {
					keys = append(keys, changed...)
					if answered[m] = true; len(answered) == len(members) {
						done()
					}
				})
			})
		}
	})
	return slices.Clone(keys), nil
}

func (v cutEnv) ReadCurrent(keys []string) ([]register.Value, error) {
	values := make([]register.Value, len(keys))
	return values, v.Each(len(keys), func(i int) (err error) {
		values[i], err = v.Read(keys[i])
		return err
	})
}

func (v cutEnv) Pages(requests map[ring.Node]*cut.PageRequest) map[ring.Node]*cut.PageReply {
	s, from := v.node.sim, v.node.id
	replies := map[ring.Node]*cut.PageReply{}
	v.wait(requestTimeout, func(done func()) {
		for _, m := range slices.Sorted(maps.Keys(requests)) {
			s.network.deliver(from, m, false, func(to *node) {
				kept := to.views[v.id]
				if kept == nil {
					return // the member has restarted since the cut
				}
				q := *requests[m]
				if q.Values && len(q.Keys) == 0 {
					q.Down = listing.PreferZone(v.by.Configuration(), v.node.zoneSetting, q.Down)
				}
				page := kept.page(&q, to.id)
				s.network.deliver(m, from, false, func(*node) {
					if replies[m] = page; len(replies) == len(requests) {
						done()
					}
				})
			})
		}
	})
	return maps.Clone(replies)
}

// page returns one page of the view. Pages are small, so that a read needs several.
func (v *view) page(q *cut.PageRequest, self ring.Node) *cut.PageReply {
	page, cells := &cut.PageReply{}, 0
	for _, key := range slices.Sorted(maps.Keys(v.cells)) {
		if len(q.Keys) > 0 && !slices.Contains(q.Keys, key) || len(q.Keys) == 0 && (key <= q.After || !strings.HasPrefix(key, q.Prefix)) {
			continue
		}
		if cells++; cells > maxPageCells {
			page.More = len(q.Keys) == 0
			return page
		}
		c := v.cells[key]
		whole := q.Values && (len(q.Keys) > 0 || listing.SendsData(v.by, self, key, q.Down))
		if err := page.Add([]byte(key), register.AppendCell(nil, &c), whole); err != nil {
			panic(err)
		}
		if len(q.Keys) > 0 {
			page.Last = key
		}
	}
	if len(q.Keys) > 0 {
		page.Last = q.Keys[len(q.Keys)-1]
	}
	return page
}
