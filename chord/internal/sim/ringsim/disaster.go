package ringsim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// drainTime is how long all operations take to end while ring changes continue.
const drainTime = 4 * time.Second

// disaster breaks more disks than the ring tolerates, at any stage of a ring change, and has an operator
// force the survivors to continue. No value that a survivor holds may be lost.
func (s *Sim) disaster() error {
	if s.violation != nil {
		return s.violation
	}
	(&faults{sim: s}).heal()
	s.faultsUntil = s.kernel.Now
	away := s.maybeStopMember()
	s.run(s.kernel.Between(drainTime, 2*drainTime))
	s.driveUntil = s.kernel.Now + time.Hour
	s.changer.until = 0
	s.voteUntilDisaster()
	running, _ := s.members()
	if s.feed != nil {
		s.feed.ordered = s.kernel.Now
	}
	for _, n := range running {
		if s.kernel.Chance(0.6) {
			n.destroy()
		}
	}
	for before := (*ring.Placement)(nil); before != s.newest(); { // let ring changes get as far as they can without the dead
		before = s.newest()
		s.run(2 * drainTime)
	}
	if away != nil && !away.up && !away.dead() {
		away.start()
	}
	survivors, drop := s.members()
	operable := slices.DeleteFunc(slices.Clone(survivors), func(n *node) bool { return n == away || !n.placement.Configuration().New.Has(n.full) })
	if len(operable) == 0 || len(drop) == 0 || !s.canCatchUp(survivors) { // a node that has not joined yet cannot be forced to continue alone
		s.killProcesses()
		return nil
	}
	saved, seen, epoch := s.survivingCells(survivors), slices.Clone(s.history), s.newest().Configuration().Epoch
	votes := s.recoverableVotes(survivors)
	if away != nil && away.up {
		operable = append([]*node{away}, operable...)
	}
	s.disturbFeed()
	if err := s.forceRing(operable, survivors, drop); errors.Is(err, reconfig.ErrNotMember) {
		s.killProcesses()
		return nil // no remaining member can force the ring
	} else if err != nil {
		return err
	}
	s.stats.Forced++
	if s.placements[epoch+1] != nil { // the member that returned restored a quorum, which continued the change
		saved, votes = nil, nil
	}
	if err := s.checkLastVotes(votes, survivors[0]); err != nil {
		return err
	}
	if err := s.checkFeedAt(survivors); err != nil {
		return err
	}
	for _, key := range s.allKeys {
		if err := s.checkSurvived(survivors, key, saved[key]); err != nil {
			return err
		}
	}
	s.finishRingChanges()
	err := errors.Join(s.checkVotesEnded(), s.checkFinalHolder())
	s.killProcesses()
	return errors.Join(err, s.violation, s.checkClients(seen))
}

// maybeStopMember may crash one member, which then stays down long enough to miss ring changes. It returns
// that member, or nil.
func (s *Sim) maybeStopMember() *node {
	n := s.randomNode()
	if n == nil || n.disk == nil || s.kernel.Chance(0.5) {
		return nil
	}
	n.crash()
	return n
}

// members splits the members of the newest configuration in use into those that are running and those that
// are not.
func (s *Sim) members() (running []*node, gone []ring.ID) {
	for _, m := range s.newest().Configuration().All() {
		if n := s.network.nodes[m.ID.Node()]; n == nil || !n.up || n.dead() {
			gone = append(gone, m.ID)
		} else {
			running = append(running, n)
		}
	}
	return running, gone
}

// canCatchUp reports whether every survivor can fetch the configurations that it missed. If only a broken
// disk held one of them, the ring cannot be forced.
func (s *Sim) canCatchUp(survivors []*node) bool {
	has := map[uint64]bool{}
	for _, n := range survivors {
		for _, c := range n.disk.chain {
			has[c.Epoch] = true
		}
	}
	for _, n := range survivors {
		for e := n.conf().Epoch + 1; e <= s.newest().Configuration().Epoch; e++ {
			if !has[e] {
				return false
			}
		}
	}
	return true
}

// survivingCells returns, for each key, the newest durable cell that a surviving owner is certain of.
// Ownership follows the newest configuration in use.
func (s *Sim) survivingCells(survivors []*node) map[string]register.Cell {
	by := s.newest()
	newest := map[string]register.Cell{}
	for _, n := range survivors {
		for key, c := range n.disk.cells {
			c = *n.disk.fences.Vouched(n.id, &c)
			if by.Owns(n.full, key) && newest[key].Accepted.Less(c.Accepted) {
				newest[key] = c
			}
		}
	}
	return newest
}

// forceRing plays the operator. It tries the first operable member and then random ones, until the ring has
// been forced to continue. Survivors may crash in the meantime.
func (s *Sim) forceRing(operable, survivors []*node, drop []ring.ID) error {
	last, tried := errors.New("nothing was forced"), false
	s.network.loss = 0.02
	for end := s.kernel.Now + 2*time.Minute; s.kernel.Now < end; {
		at, ended := operable[0], false
		if tried {
			at = operable[s.kernel.Rand.IntN(len(operable))]
		}
		if errors.Is(last, reconfig.ErrDiverged) { // the error tells the operator to ask a member with the other configuration
			if i := slices.IndexFunc(operable, func(n *node) bool { return !n.conf().Forced && n.conf().New.Has(n.full) }); i >= 0 {
				at = operable[i]
			}
		}
		if tried && s.kernel.Chance(0.2) && s.network.loss > 0 {
			at.crash()
			s.run(s.kernel.Between(0, 100*time.Millisecond))
			if !at.up {
				at.start()
			}
		}
		at.spawn(10*time.Second, func(p *process) {
			defer func() { ended, tried = true, true }()
			f := forceEnv{reconfigEnv{fenceEnv{p}}}
			if last = reconfig.CatchUpBeforeForce(f); last != nil {
				return
			}
			if conf := at.conf(); !conf.Joint() && !conf.New.Has(at.full) {
				if slices.ContainsFunc(drop, conf.New.Has) { // otherwise an earlier attempt succeeded and its reply was lost
					last = reconfig.ErrNotMember
				}
				return
			}
			stay, err := reconfig.Survey(f, at.full, drop)
			switch {
			case err != nil:
				last = err
				return
			case len(stay.Lost) > 0: // another survivor has the configurations that they missed
				last = fmt.Errorf("%q cannot catch up", stay.Lost)
				return
			case len(stay.Silent) > 0:
				last = fmt.Errorf("%q did not answer", stay.Silent)
				drop = append(drop, at.departed(stay.Silent)...)
				return
			}
			if _, last = reconfig.Force(f, at.full, stay.Newest, drop); last == nil {
				drop = nil // the forced change has begun and finishes on its own
			}
		})
		for until := s.kernel.Now + 10*time.Second; !ended && s.kernel.Now < until; {
			s.run(20 * time.Millisecond)
		}
		if last != nil {
			continue
		}
		s.network.loss = 0
		for until := s.kernel.Now + 30*time.Second; s.kernel.Now < until; s.run(100 * time.Millisecond) {
			if s.violation != nil {
				return s.violation
			}
			now := survivors[0]
			if !slices.ContainsFunc(survivors, func(n *node) bool { return n.conf().Joint() || n.conf().Epoch != now.conf().Epoch || !n.chain.purged }) {
				s.placement = now.placement
				return nil
			}
		}
		return fmt.Errorf("the forced change did not finish: %v", s.driverErrors(survivors))
	}
	return fmt.Errorf("could not force the ring to continue: %w", last)
}

// departed returns those of the named members that will never answer. They have already left the ring, but
// this node's configuration still lists them.
func (n *node) departed(names []string) (gone []ring.ID) {
	for _, m := range n.conf().All() {
		if is := n.sim.network.nodes[m.ID.Node()]; slices.Contains(names, m.Name) && (is == nil || is.dead()) {
			gone = append(gone, m.ID)
		}
	}
	return gone
}

// driverErrors describes what each survivor's reconfiguration driver is waiting for.
func (s *Sim) driverErrors(survivors []*node) (all []string) {
	for _, n := range survivors {
		all = append(all, fmt.Sprintf("node %s in epoch %d (copied: %v): %v", n.name, n.conf().Epoch, n.copied, n.waitErr))
	}
	return all
}

// checkSurvived checks that every survivor reads the cell had or a newer one, and that key can be written
// again.
func (s *Sim) checkSurvived(survivors []*node, key string, had register.Cell) error {
	for _, n := range survivors {
		err := s.await(fmt.Sprintf("reading %q at node %s after the disaster", key, n.name), func(done func(register.Result)) {
			n.read(key, false, 0, done)
		}, func(_ time.Duration, res register.Result) error {
			if data := versionOf(&res.Value).data; s.fenced[data] {
				return fmt.Errorf("key %q: node %s reads %d, but that write was reported as fenced", key, n.name, data)
			}
			if !had.Value.Live {
				return nil // the tombstone may have been collected, or a write in flight may have taken effect
			}
			if s.stats.Saved++; res.Value.Write().Less(had.Value.Write()) {
				return fmt.Errorf("key %q: a survivor had the write %v, but node %s reads %v", key, had.Value.Write(), n.name, res.Value.Write())
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	n := survivors[s.kernel.Rand.IntN(len(survivors))]
	for {
		before := n.conf()
		err := s.await(fmt.Sprintf("writing %q at node %s after the disaster", key, n.name), func(done func(register.Result)) {
			n.submit(key, register.Change{Kind: register.Put, Data: encodeData(1)}, 0, done)
		}, func(time.Duration, register.Result) error { return nil })
		if !errors.Is(err, outcomeError(register.Unknown)) || n.conf() == before && !before.Joint() {
			return err
		}
		// The ring is changing, and a member that takes over the promises of others cannot determine the
		// outcome of a write to a new key. Retry.
	}
}

// imposeTimeout limits how long a member may take to enter a forced configuration.
const imposeTimeout = 3 * time.Second

// forceEnv is the environment in which reconfig.Force runs on a member.
type forceEnv struct{ reconfigEnv }

var _ reconfig.Forcer = forceEnv{}

func (f forceEnv) Ahead() (ids []ring.ID) {
	for _, n := range f.node.sim.nodes {
		if n.up && n.disk != nil && n.conf().Epoch > f.node.conf().Epoch {
			ids = append(ids, n.full)
		}
	}
	return ids
}

func (f forceEnv) CatchUp(with ring.ID) error { return f.node.catchUp(f.process, with.Node()) }

// catchUp fetches and enters the configurations of a node that is ahead.
func (n *node) catchUp(p *process, with ring.Node) error {
	var confs []*ring.Configuration
	after, caller := n.conf().Epoch, n.id
	if !p.wait(requestTimeout, func(done func()) {
		n.sim.network.reach(caller, with, false, func(to *node) {
			found := to.configsAfter(after)
			n.sim.network.reach(to.id, caller, false, func(*node) {
				confs = found
				done()
			})
		})
	}) {
		return errNoAnswer
	}
	return n.enter(p, confs)
}

func (r reconfigEnv) impose(id ring.ID, conf *ring.Configuration) (err error) {
	s, from := r.node.sim, r.node.id
	take := func(to *node, done func(error)) {
		to.spawn(imposeTimeout, func(p *process) { done(reconfig.AdoptForced(takeoverEnv{p, from}, conf)) })
	}
	if !r.wait(imposeTimeout, func(done func()) {
		answer := func(e error) {
			err = e
			done()
		}
		if id == r.node.full {
			take(r.node, answer)
			return
		}
		s.network.reach(from, id.Node(), false, func(to *node) {
			take(to, func(e error) { s.network.reach(to.id, from, false, func(*node) { answer(e) }) })
		})
	}) {
		return errNoAnswer
	}
	return err
}

func (f forceEnv) Impose(m ring.Member, conf *ring.Configuration) error { return f.impose(m.ID, conf) }

func (r reconfigEnv) Impose(conf *ring.Configuration) []error {
	errs := make([]error, len(conf.New.Members))
	_ = r.fenceEnv.Each(len(errs), func(i int) error {
		errs[i] = r.impose(conf.New.Members[i].ID, conf)
		return nil
	})
	return errs
}

// takeoverEnv is the environment in which reconfig.AdoptForced runs on a member.
type takeoverEnv struct {
	*process
	from ring.Node
}

var _ reconfig.Survivor = takeoverEnv{}

func (s takeoverEnv) Current() *ring.Configuration { return s.node.conf() }

func (s takeoverEnv) CatchUp() error { return s.node.catchUp(s.process, s.from) }

func (s takeoverEnv) ConfigurationAt(epoch uint64) (*ring.Configuration, error) {
	return s.node.configAt(epoch)
}

func (f forceEnv) ConfigurationAt(epoch uint64) (*ring.Configuration, error) {
	return f.node.configAt(epoch)
}

func (n *node) configAt(epoch uint64) (*ring.Configuration, error) {
	for _, c := range n.disk.chain {
		if c.Epoch == epoch {
			return c, nil
		}
	}
	return nil, nil
}

// Revert reverts the dead writes of every key on the disk.
func (s takeoverEnv) Revert() error {
	n := s.node
	var keys []string
	for key := range n.disk.cells {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	err := errNoAnswer
	s.wait(imposeTimeout, func(done func()) {
		n.callEach(len(keys), func(i int, now register.Now, token uint64) { n.shard.Revert(now, token, keys[i]) }, func(succeeded int) {
			if succeeded == len(keys) {
				err = nil
			}
			done()
		})
	})
	return err
}

func (s takeoverEnv) Enter(conf *ring.Configuration) error {
	return s.node.enter(s.process, []*ring.Configuration{conf})
}
