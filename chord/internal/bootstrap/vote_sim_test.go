package bootstrap

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file simulates a bootstrap deterministically from a seed. It runs the real proposer and acceptor on
// a network that drops requests and replies and delays requests. Members crash, and disagree about which
// members are up.

var errLost = errors.New("lost")

type bootstrapSim struct {
	t       *testing.T
	rng     *rand.Rand
	expect  int
	faults  bool
	time    uint64
	members []*simFounder
	late    []func()
	rings   map[ring.RingID]*ring.Configuration // the chosen configurations
}

type simFounder struct {
	sim      *bootstrapSim
	me       ring.Member
	acceptor *acceptor
	saved    *acceptedConfig     // durable
	ring     *ring.Configuration // durable
	steps    func() (struct{}, bool)
	stop     func()
}

func newBootstrapSim(t *testing.T, seed uint64, members, expect int) *bootstrapSim {
	s := &bootstrapSim{t: t, rng: rand.New(rand.NewPCG(seed, 1)), expect: expect, faults: true, rings: map[ring.RingID]*ring.Configuration{}}
	for i := range members {
		m := &simFounder{sim: s, me: ringtest.Member(i)}
		m.start()
		s.members = append(s.members, m)
	}
	return s
}

// start simulates a process start, which loses all promises.
func (m *simFounder) start() {
	m.acceptor = memoryAcceptor(&m.saved)
	if m.saved != nil {
		m.acceptor.accepted, m.acceptor.promised, m.acceptor.set = m.saved, m.saved.Ballot, memberIDs(m.saved.Configuration)
	}
}

// crash aborts the current proposal and loses all state that is not durable.
func (m *simFounder) crash() {
	m.end()
	m.start()
}

func (m *simFounder) end() {
	if m.stop != nil {
		m.stop()
		m.steps, m.stop = nil, nil
	}
}

// turn runs one step of the member's proposal or, if it has none, one round of discovery.
func (m *simFounder) turn() {
	if m.steps != nil {
		if _, more := m.steps(); !more {
			m.end()
		}
		return
	}
	if m.ring != nil {
		return
	}
	var candidates []*simFounder
	ringOf := map[ring.ID]ring.RingID{}
	for _, o := range m.sim.members {
		if o != m && m.sim.faults && m.sim.rng.IntN(3) == 0 {
			continue // not seen yet
		}
		if o.ring != nil {
			ringOf[o.me.ID] = o.ring.RingID
		} else {
			candidates = append(candidates, o)
		}
	}
	for _, o := range m.sim.members {
		if _, seen := ringOf[o.me.ID]; seen && m.acceptor.mayJoin(o.ring, ringOf) {
			m.install(o.ring)
			return
		}
	}
	var set []founder
	if bound := m.acceptor.bound(); bound != nil {
		for _, b := range bound.New.Members {
			set = append(set, founder{b.ID, b.Name})
		}
	} else if len(candidates) >= m.sim.expect && candidates[0] == m && len(ringOf) == 0 {
		for _, o := range candidates[:m.sim.expect] {
			set = append(set, founder{o.me.ID, o.me.Name})
		}
	}
	if set != nil {
		m.steps, m.stop = iter.Pull(m.proposal(set))
	}
}

// proposal runs propose, and yields before each request.
func (m *simFounder) proposal(set []founder) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		stopped := false
		ask := func(f founder, request func(*simFounder)) error {
			if stopped || !yield(struct{}{}) {
				stopped = true
				return errLost
			}
			to := m.sim.members[slices.IndexFunc(m.sim.members, func(o *simFounder) bool { return o.me.ID == f.id })]
			if !m.sim.faults || to == m {
				request(to)
				return nil
			}
			switch m.sim.rng.IntN(12) {
			case 0:
				return errLost
			case 1: // the reply is lost
				request(to)
				return errLost
			case 2: // the request arrives after the proposer has given up
				m.sim.late = append(m.sim.late, func() { request(to) })
				return errLost
			}
			request(to)
			return nil
		}
		conf, err := propose(set, m.acceptor.nextBallot(m.sim.time, m.me.ID.Node()), 3,
			func(f founder, req *PrepareRequest) (p PrepareReply, err error) {
				err = ask(f, func(to *simFounder) {
					if p = (PrepareReply{Refused: "has a ring"}); to.ring == nil {
						p = to.acceptor.prepare(req, to.me)
						p.Level = ring.Level
					}
				})
				return p, err
			},
			func(f founder, req *AcceptRequest) error {
				if req.Chosen {
					c, err := ring.DecodeConfiguration(req.Configuration)
					require.NoError(m.sim.t, err)
					m.sim.rings[c.RingID] = c
				}
				var answer error
				err := ask(f, func(to *simFounder) { answer = to.onAccept(req) })
				return errors.Join(err, answer)
			})
		if r := (*refusedError)(nil); errors.As(err, &r) {
			m.acceptor.observe(r.above)
		}
		if err == nil && !stopped {
			m.install(conf)
		}
	}
}

func (m *simFounder) onAccept(req *AcceptRequest) error {
	conf, err := ring.DecodeConfiguration(req.Configuration)
	require.NoError(m.sim.t, err)
	switch bound := m.acceptor.bound(); {
	case req.Chosen && (bound == nil || bound.RingID != conf.RingID):
		return errors.New("not accepted")
	case req.Chosen:
		m.install(conf)
		return nil
	case m.ring != nil:
		return errors.New("has a ring")
	}
	return m.acceptor.accept(req.Ballot, conf)
}

func (m *simFounder) install(conf *ring.Configuration) {
	if m.ring != nil {
		require.Equal(m.sim.t, m.ring.RingID, conf.RingID, "%s is in two rings", m.me.Name)
	}
	require.Contains(m.sim.t, m.sim.rings, conf.RingID, "%s installed a configuration that was not chosen", m.me.Name)
	m.ring = conf
}

// step simulates one event and checks the invariants.
func (s *bootstrapSim) step() {
	s.time += uint64(s.rng.IntN(3))
	m := s.members[s.rng.IntN(len(s.members))]
	switch n := s.rng.IntN(40); {
	case s.faults && n == 0:
		m.crash()
	case n < 3 && len(s.late) > 0:
		i := s.rng.IntN(len(s.late))
		deliver := s.late[i]
		s.late = slices.Delete(s.late, i, i+1)
		deliver()
	default:
		m.turn()
	}
	founders := map[ring.ID]ring.RingID{}
	for id, c := range s.rings {
		require.Len(s.t, c.New.Members, s.expect)
		for _, f := range c.New.Members {
			require.NotContains(s.t, founders, f.ID, "%s is a founder of two rings", f.Name)
			founders[f.ID] = id
		}
	}
}

// settled reports whether every member has a ring.
func (s *bootstrapSim) settled() bool {
	return !slices.ContainsFunc(s.members, func(m *simFounder) bool { return m.ring == nil })
}

func TestBootstrapSimulation(t *testing.T) {
	seeds := uint64(300)
	if testing.Short() {
		seeds = 40
	}
	type shape struct{ members, expect int }
	two := 0
	for _, sh := range []shape{{3, 3}, {4, 3}, {5, 3}, {2, 1}, {6, 3}, {5, 5}, {6, 5}} {
		t.Run(fmt.Sprintf("%d members expect %d", sh.members, sh.expect), func(t *testing.T) {
			for seed := range seeds {
				s := newBootstrapSim(t, seed, sh.members, sh.expect)
				for range 50 + s.rng.IntN(400) {
					s.step()
				}
				s.faults = false
				for n := 0; !s.settled(); n++ {
					require.Less(t, n, 5000, "seed %d: some members have no ring", seed)
					s.step()
				}
				for _, m := range s.members {
					m.end()
					for id, c := range s.rings {
						if _, founder := c.Member(m.me.ID); founder {
							require.Equal(t, id, m.ring.RingID, "seed %d: a founder is in another ring", seed)
						}
					}
				}
				if sh.members < 2*sh.expect {
					require.Len(t, s.rings, 1, "seed %d", seed)
				} else if len(s.rings) > 1 {
					two++
				}
			}
		})
	}
	t.Logf("%d runs made two rings, always from disjoint sets of founders", two)
}
