package ringsim

import (
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// reconfigEnv is the environment in which reconfig.Driver.Step runs on a member.
type reconfigEnv struct{ fenceEnv }

var _ reconfig.Ring = reconfigEnv{}

// clock returns the time that members use for reconfiguration timeouts.
func (s *Sim) clock() time.Time { return s.began.Add(s.kernel.Now) }

// nopLogger discards all log messages.
type nopLogger struct{}

func (nopLogger) Info(string, ...any) {}
func (nopLogger) Warn(string, ...any) {}

func (n *node) newDriver() *reconfig.Driver {
	return reconfig.New(reconfig.Config{Self: n.full, BaseLevel: ring.BaseLevel, Level: ring.Level, ReapAfter: n.sim.reapAfter, Timeouts: n.sim.timeouts, Log: nopLogger{}})
}

// chooseTimeouts picks random reconfiguration timeouts. They are short, so that a run covers many ring
// changes.
func (s *Sim) chooseTimeouts() {
	k := s.kernel
	s.reapAfter = k.Between(300*time.Millisecond, 3*time.Second)
	s.timeouts = reconfig.Timeouts{
		TurnDelay: k.Between(0, 200*time.Millisecond), PollPerRank: k.Between(0, 100*time.Millisecond),
		JoinBatchDelay: k.Between(0, 50*time.Millisecond), JoinExpiry: time.Second,
		ReplaceAfter: k.Between(100*time.Millisecond, time.Second),
		DownTimeout:  k.Between(20*time.Millisecond, time.Second), StallTimeout: k.Between(200*time.Millisecond, 3*time.Second),
		DownAfter: k.Between(10*time.Millisecond, 100*time.Millisecond), MaxStepGap: time.Second,
		RereadInterval: k.Between(100*time.Millisecond, 500*time.Millisecond), RereadTimeout: k.Between(100*time.Millisecond, 500*time.Millisecond),
		MinBackoff: 20 * time.Millisecond, MaxBackoff: 200 * time.Millisecond,
		ReadTimeout: k.Between(200*time.Millisecond, 2*time.Second),
	}
}

// driveRing runs the node's reconfiguration driver until the node crashes.
func (n *node) driveRing() {
	s := n.sim
	n.driver = n.newDriver()
	n.spawn(time.Hour, func(p *process) {
		for {
			if _, member := n.conf().Member(n.full); member && s.kernel.Now < s.driveUntil {
				err := n.driver.Step(reconfigEnv{fenceEnv{p}})
				if err != reconfig.ErrNotDue {
					n.waitErr = err
				}
				if behind := (*reconfig.BehindError)(nil); errors.As(err, &behind) {
					s.violate("node %s is at epoch %d, but the configuration register says %d", n.name, behind.Member, behind.Register)
				}
			}
			n.driver.Down.BeginWait(s.clock())
			p.wait(s.kernel.Between(10*time.Millisecond, 100*time.Millisecond), func(func()) {})
		}
	})
}

// finishRingChanges runs the simulation until the ring changes have ended, including those that were queued
// behind earlier ones.
func (s *Sim) finishRingChanges() {
	if !s.reconfigure {
		return
	}
	for end := s.kernel.Now + time.Minute; s.kernel.Now < end; {
		s.driveUntil = s.kernel.Now + time.Second
		s.run(5 * time.Second) // includes time for a step in progress to end
		if s.checkConfiguration() == nil {
			return
		}
	}
}

func (r reconfigEnv) Now() time.Time { return r.node.sim.clock() }

func (r reconfigEnv) Current() *ring.Configuration { return r.node.conf() }

// Alive reports which members are up. While faults are active it is occasionally wrong.
func (r reconfigEnv) Alive() map[ring.ID]bool {
	s := r.node.sim
	up := map[ring.ID]bool{}
	for _, n := range s.nodes {
		if n.disk != nil {
			up[n.full] = n == r.node || n.unnoticed() || r.node.sees(n) != (s.kernel.Now < s.faultsUntil && s.kernel.Chance(0.02))
		}
	}
	return up
}

func (r reconfigEnv) Rank(conf *ring.Configuration) int {
	rank := 0
	for _, m := range conf.All() {
		if n := r.node.sim.network.nodes[m.ID.Node()]; n != nil && r.node.sees(n) && m.ID.Compare(r.node.full) < 0 {
			rank++
		}
	}
	return rank
}

// PollProgress polls the members for their progress. It waits little longer than one round trip.
func (r reconfigEnv) PollProgress(conf *ring.Configuration) map[ring.ID]reconfig.MemberProgress {
	answers := map[ring.ID]reconfig.MemberProgress{}
	caller, s, all := r.node.id, r.node.sim, conf.All()
	r.wait(s.kernel.Between(20*time.Millisecond, 200*time.Millisecond), func(done func()) {
		for _, m := range all {
			answer := func(a reconfig.MemberProgress) {
				if answers[m.ID] = a; len(answers) == len(all) {
					done()
				}
			}
			if m.ID == r.node.full {
				answer(r.node.progress())
				continue
			}
			s.network.reach(caller, m.ID.Node(), false, func(to *node) {
				a := to.progress()
				s.network.reach(to.id, caller, false, func(*node) { answer(a) })
			})
		}
	})
	return answers
}

// progress returns the node's progress in a ring change. A member that is still rejoining answers too.
func (n *node) progress() reconfig.MemberProgress {
	p := reconfig.MemberProgress{Epoch: n.conf().Epoch, Work: n.work, Clean: n.chain.purged, Level: ring.Level}
	if n.admitted {
		p.Copied, p.Zone = n.copied, n.zoneSetting
	}
	return p
}

// InMemory is false, because all simulated members have disks.
func (r reconfigEnv) InMemory(ring.ID) bool { return false }

func (r reconfigEnv) ConfigurationAt(epoch uint64) (*ring.Configuration, error) {
	return r.node.configAt(epoch)
}

func (r reconfigEnv) CanRaiseLevel(*ring.Configuration) bool { return true }

func (r reconfigEnv) Read(by reconfig.QuorumKind, within time.Duration) (*ring.Configuration, uint64, error) {
	res := r.decide(within, func(now register.Now, token uint64) {
		if by == reconfig.OldAlone {
			r.node.shard.SubmitByOld(now, token, ringKey, register.Change{Kind: register.Identity}, within)
		} else {
			r.node.shard.Read(now, token, ringKey, false, within)
		}
	})
	if res.Outcome != register.Done {
		return nil, 0, fmt.Errorf("%v", res.Outcome)
	}
	if !res.Value.Live {
		return nil, res.Index, nil
	}
	conf, err := ring.DecodeConfiguration(res.Value.Data)
	return conf, res.Index, err
}

// errRisky means that a configuration would depend on disks that the simulation has broken.
var errRisky = errors.New("the configuration would not tolerate the members that have failed permanently")

// Write writes the configuration register. At the start of some ring changes it also changes the replica
// count.
func (r reconfigEnv) Write(by reconfig.QuorumKind, conf *ring.Configuration, index uint64) (bool, error) {
	s := r.node.sim
	if conf.Joint() {
		if s.zones != nil {
			r.node.checkProposal(conf)
			if s.kernel.Now < s.faultsUntil && s.kernel.Chance(0.1) {
				conf.New.Replicas = ring.MaxReplicas - s.kernel.Rand.IntN(4)
			}
		} else if s.kernel.Chance(0.2) {
			conf.New.Replicas = 1 + s.kernel.Rand.IntN(ring.MaxReplicas)
		}
		if s.votes != nil && s.kernel.Chance(0.7) {
			conf.New.Replicas = ring.MaxReplicas
		}
		if !s.survivable(conf) {
			return false, errRisky
		}
	}
	const within = 2 * time.Second
	c := register.Change{Kind: register.Put, Data: conf.Encode(), If: true, Index: index}
	res := r.decide(within, func(now register.Now, token uint64) {
		if by == reconfig.OldAlone {
			r.node.shard.SubmitByOld(now, token, ringKey, c, within)
		} else {
			r.node.shard.Submit(now, token, ringKey, c, within)
		}
	})
	switch res.Outcome {
	case register.Done:
		return true, nil
	case register.Refused, register.Unknown:
		return false, nil
	}
	return false, fmt.Errorf("%v", res.Outcome)
}

func (r reconfigEnv) decide(within time.Duration, begin func(now register.Now, token uint64)) (res register.Result) {
	r.wait(within+time.Second, func(done func()) {
		r.node.call(begin, func(got register.Result) {
			res = got
			done()
		})
	})
	return res
}

// Enter occasionally ignores the chosen configuration, so that the members have to discover it in the
// register.
func (r reconfigEnv) Enter(conf *ring.Configuration) error {
	if r.node.sim.kernel.Chance(0.1) {
		return nil
	}
	return r.node.enter(r.process, []*ring.Configuration{conf})
}
