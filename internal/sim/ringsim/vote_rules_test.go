package ringsim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/fence"
	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/chord/txn"
	"github.com/chord-plugin/chord-plugin/internal/protocol/cut"
)

// TestBarriers checks each place at which a member waits for its open votes. Random runs rarely depend on
// one, because a vote must stay open at just the members that are asked. TestMutations runs the same checks
// without the barrier.
func TestBarriers(t *testing.T) {
	for _, check := range []func() error{checkScanAfterVote, checkChangesAfterVote, checkCutAfterVote, checkFenceOverVote, checkSourceWithVote, checkCopierWithVote} {
		if err := check(); err != nil {
			t.Error(err)
		}
	}
}

// votingRing is a ring without random faults. It has the members a, b and c, and the node d, which can join.
type votingRing struct {
	*Sim
	a, b, c, d *node
}

const (
	votedKey = "voted"
	// checkPatience is longer than the members of a votingRing need to settle a vote, which they begin after
	// two seconds.
	checkPatience = 10 * time.Second
)

func newVotingRing() *votingRing {
	s := newSim(Options{Seed: 1, Reconfigure: true})
	s.votes = &voteState{sim: s, voteFaults: voteFaults{roundTrip: time.Second}}
	s.stalls, s.network.late = 0, 0
	r := &votingRing{s, s.newNode(0, true), s.newNode(1, true), s.newNode(2, true), s.newNode(3, true)}
	for _, n := range s.nodes {
		n.skew = 0
	}
	conf := configuration(1, 0)
	conf.New = ring.Side{Replicas: ring.MaxReplicas, Members: []ring.Member{r.a.member(), r.b.member(), r.c.member()}}
	conf.Sort()
	s.startRing(conf)
	return r
}

// vote has a start a vote that writes votedKey.
func (r *votingRing) vote(fences []register.Fence, done func(voteResult)) {
	b := &register.Batch{Accesses: []register.Access{{Key: votedKey, Change: &register.Change{}}}, Fences: fences}
	r.a.commit(b, register.AnyTerm, time.Hour, done)
}

// commitAndVanish has a commit a vote, and cuts it off before the other members learn the outcome.
func (r *votingRing) commitAndVanish() error {
	return r.await("the vote", func(done func(register.Result)) {
		r.vote(nil, func(res voteResult) {
			r.isolate(r.a, true)
			done(register.Result{Outcome: res.outcome})
		})
	}, func(time.Duration, register.Result) error { return nil })
}

// retry runs try at b until it succeeds.
func (r *votingRing) retry(try func(env txnEnv) error) error {
	return r.awaitProcess(r.b, checkPatience, func(env txnEnv) error {
		for {
			if err := try(env); err == nil || env.Sleep(10*time.Millisecond) != nil {
				return err
			}
		}
	})
}

// mustFind checks that find, at b, sees the write of a vote whose coordinator has vanished.
func (r *votingRing) mustFind(what string, find func(env txnEnv) (found bool, err error)) error {
	if err := r.commitAndVanish(); err != nil {
		return err
	}
	found := false
	err := r.retry(func(env txnEnv) (err error) {
		found, err = find(env)
		return err
	})
	if err == nil && !found {
		err = fmt.Errorf("%s misses an acknowledged vote", what)
	}
	return err
}

func checkScanAfterVote() error {
	r := newVotingRing()
	defer r.killProcesses()
	return r.mustFind("a scan", func(env txnEnv) (bool, error) {
		res, err := env.Scan(txn.Range{Prefix: votedKey})
		return len(res.Keys) > 0, err
	})
}

func checkChangesAfterVote() error {
	r := newVotingRing()
	defer r.killProcesses()
	list := func(env txnEnv) (bool, error) {
		res, err := env.list(votedKey)
		return err == nil && len(res.Items) > 0, err
	}
	r.isolate(r.a, true) // so that b caches only the answers of b and c
	err := r.retry(func(env txnEnv) error {
		_, err := list(env)
		return err
	})
	r.isolate(r.a, false)
	return errors.Join(err, r.mustFind("a cached listing", list))
}

func checkCutAfterVote() error {
	r := newVotingRing()
	defer r.killProcesses()
	return r.mustFind("a snapshot", func(env txnEnv) (found bool, err error) {
		err = env.save(0, func(it *cut.Item) { found = found || it.Key == votedKey })
		return found, err
	})
}

// checkFenceOverVote lets a former lock holder's bundle reach c only after a and b have confirmed a newer
// fence, and after b and c have shown the key without the write.
func checkFenceOverVote() error {
	r := newVotingRing()
	defer r.killProcesses()
	lock, outcome := lockKeys[0], register.Unknown
	var token uint64
	if err := r.retry(func(env txnEnv) error {
		res, err := env.Change(lock, register.Change{Kind: register.Put})
		token = res.Index
		return err
	}); err != nil {
		return err
	}
	r.isolate(r.a, true)
	r.vote([]register.Fence{{Key: lock, Token: token - 1}}, func(res voteResult) { outcome = res.outcome })
	r.run(50 * time.Millisecond)
	bundles := slices.Collect(maps.Values(r.a.disk.votes))
	if len(bundles) != 1 {
		return fmt.Errorf("the coordinator has %d open votes", len(bundles))
	}
	r.isolate(r.a, false)
	r.isolate(r.c, true)
	if err := r.retry(func(env txnEnv) error { return fence.Raise(env, lock, token) }); err != nil {
		return err
	}
	r.run(20 * time.Millisecond) // the last requests to c are lost
	r.isolate(r.c, false)
	r.isolate(r.a, true)
	var before register.Value
	if err := r.retry(func(env txnEnv) (err error) {
		before, err = env.Read(votedKey)
		return err
	}); err != nil {
		return err
	}
	r.isolate(r.a, false)
	r.c.voter.step(r.a.id, bundles[0])
	if r.run(checkPatience); !before.Live && outcome != register.Held {
		return fmt.Errorf("a former lock holder's vote ended as %v after the next holder had read its key", outcome)
	}
	return nil
}

// mustCopy begins a ring change, and checks that copier has votedKey when it reports its copy as complete.
func (r *votingRing) mustCopy(plan ring.Plan, copier *node) error {
	joint, err := r.initial.Begin(plan)
	if err != nil {
		return err
	}
	for _, n := range []*node{r.b, r.c, r.d} {
		n.follow([]*ring.Configuration{joint})
	}
	for end := r.kernel.Now + checkPatience; !copier.copied; {
		if !r.kernel.Step(end) {
			return fmt.Errorf("node %s did not finish its copy", copier.name)
		}
	}
	if !copier.disk.has(votedKey) {
		return fmt.Errorf("node %s finished its copy without an acknowledged vote", copier.name)
	}
	return nil
}

func checkSourceWithVote() error {
	r := newVotingRing()
	defer r.killProcesses()
	if err := r.commitAndVanish(); err != nil {
		return err
	}
	return r.mustCopy(ring.Plan{Join: []ring.Member{r.d.member()}}, r.d)
}

// checkCopierWithVote has b copy from c, which has missed the vote.
func checkCopierWithVote() error {
	r := newVotingRing()
	defer r.killProcesses()
	r.isolate(r.c, true)
	if err := r.commitAndVanish(); err != nil {
		return err
	}
	r.isolate(r.c, false)
	r.isolate(r.a, true)
	return r.mustCopy(ring.Plan{Remove: []ring.ID{r.a.full}}, r.b)
}
