package ringsim

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A feedSchedule is a sequence of events after which the reader of a feedRing has a stale cache, unless one rule of
// the feed holds.
type feedSchedule func(r *feedRing)

// TestFeedSchedules checks the rules of the feed on which random runs rarely depend. TestMutations runs the same
// schedules without the rule.
func TestFeedSchedules(t *testing.T) {
	for name, schedule := range map[string]feedSchedule{
		"late quorum": lateQuorum, "open vote": openVote, "rolled-back log": rolledBackLog, "admission during a backlog": admissionDuringBacklog,
		"outdated caller": outdatedCaller, "tombstone of former members": tombstoneOfFormerMembers, "abandoned epoch": abandonedEpoch,
		"many pending transactions": manyPendingTxns, "transaction with many parts": txnWithManyParts,
		"value of one owner": valueOfOneOwner, "value in a backlog": valueInABacklog, "value under an intent": valueUnderAnIntent,
	} {
		if err := schedule.check(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestFeedOutlivesMembers checks that a reader that keeps calling needs no new cursor while all members are
// replaced, even if the logs keep only what it has not read.
func TestFeedOutlivesMembers(t *testing.T) {
	err := feedSchedule(func(r *feedRing) {
		e, f := r.addNode(), r.addNode()
		for _, swap := range [][2]*node{{r.a, r.d}, {r.b, e}, {r.c, f}} {
			old, joiner := swap[0], swap[1]
			r.put(old, cachedKey)
			r.change(ring.Plan{Join: []ring.Member{joiner.member()}, Remove: []ring.ID{old.full}}, r.up()...)
			old.destroy()
			joiner.disk.log.trim(len(joiner.disk.log.entries))
			r.readAllLogs(joiner)
			r.cache(joiner, cachedKey)
			for _, n := range r.nodes {
				n.disk.log.trim(len(n.disk.log.entries))
			}
		}
		if r.stats.TooOld > 0 {
			r.must(errors.New("the cursor became too old"))
		}
	}).check()
	if err != nil {
		t.Error(err)
	}
}

const (
	cachedKey = "cached"
	otherKey  = "other"
	votedKey  = "voted"
	// checkPatience is longer than the members of a feedRing need to settle a vote, which they begin after
	// two seconds.
	checkPatience = 10 * time.Second
)

// feedRing is a ring without random faults. It has the members a, b and c, and the node d, which can join. Its
// reader begins at the end of all logs with cachedKey in its cache.
type feedRing struct {
	*Sim
	a, b, c, d *node
	reader     *feedReader
	conf       *ring.Configuration // the newest
	err        error               // of the first step that failed
}

func newFeedRing() *feedRing {
	s := newSim(Options{Seed: 1, Reconfigure: true})
	s.votes = &voteState{sim: s, voteFaults: voteFaults{roundTrip: time.Second}}
	s.stalls, s.network.late = 0, 0
	r := &feedRing{Sim: s, a: s.newNode(0, true), b: s.newNode(1, true), c: s.newNode(2, true), d: s.newNode(3, true)}
	for _, n := range s.nodes {
		n.skew = 0
	}
	conf := configuration(1, 0)
	conf.New = ring.Side{Replicas: ring.MaxReplicas, Members: []ring.Member{r.a.member(), r.b.member(), r.c.member()}}
	conf.Sort()
	s.startRing(conf)
	return r
}

func (schedule feedSchedule) check() error {
	r := newFeedRing()
	defer r.killProcesses()
	r.feed, r.healed, r.conf = r.newFeedState(0), true, r.initial
	r.feed.pageEntries = 1000
	for _, n := range r.nodes {
		n.disk.log.start(1)
	}
	r.reader = r.feed.newReader(feed.Scope{})
	r.put(r.a, cachedKey)
	r.readAllLogs(r.a)
	r.cache(r.a, cachedKey)
	schedule(r)
	return errors.Join(r.checkCaches(), r.violation, r.err)
}

func (r *feedRing) must(err error) {
	if r.err == nil {
		r.err = err
	}
}

// addNode starts another node that can join.
func (r *feedRing) addNode() *node {
	n := r.newNode(len(r.nodes), true)
	n.skew, n.disk.chain = 0, []*ring.Configuration{r.initial}
	n.start()
	return n
}

// connect cuts all links except those between the given nodes.
func (r *feedRing) connect(nodes ...*node) {
	for _, from := range r.nodes {
		for _, to := range r.nodes {
			r.network.cut[[2]ring.Node{from.id, to.id}] = from != to && !(slices.Contains(nodes, from) && slices.Contains(nodes, to))
		}
	}
}

// write makes a change at n, and lets it reach every owner that is connected.
func (r *feedRing) write(n *node, key string, c register.Change) {
	r.must(r.await("a write", func(done func(register.Result)) { n.submit(key, c, 0, done) }, func(call time.Duration, res register.Result) error {
		r.feed.observe(key, observation{c.Kind == register.Put, res.Index, call, r.kernel.Now})
		return nil
	}))
	r.run(50 * time.Millisecond)
}

func (r *feedRing) put(n *node, keys ...string) {
	for _, key := range keys {
		r.write(n, key, register.Change{Kind: register.Put})
	}
}

// cache reads a key at n, and caches it unless the reader still has it.
func (r *feedRing) cache(n *node, key string) {
	r.must(r.awaitProcess(n, checkPatience, func(env txnEnv) error { return r.reader.fill(env, key) }))
	r.run(time.Millisecond)
}

// callUntil has the reader call at n until done returns true. It starts over after TooOld.
func (r *feedRing) callUntil(n *node, wait time.Duration, done func(res *feed.Result) bool) error {
	return r.awaitProcess(n, checkPatience, func(env txnEnv) error {
		for {
			res, err := r.reader.call(env, wait)
			if backend.CodeOf(err) != backend.TooOld && (err != nil || done(res)) {
				return err
			}
		}
	})
}

func isComplete(res *feed.Result) bool { return !res.More }

func (r *feedRing) catchUp(n *node) { r.must(r.callUntil(n, 0, isComplete)) }

// readAllLogs has the reader call at n until its positions are at the end of every member's log.
func (r *feedRing) readAllLogs(n *node) {
	r.must(r.callUntil(n, 100*time.Millisecond, func(res *feed.Result) bool {
		return !slices.ContainsFunc(r.conf.Nodes(), func(m ring.Node) bool { return res.Cursor.Positions()[m] != r.network.nodes[m].disk.log.end })
	}))
}

// change carries out a ring change, of which only the given nodes learn.
func (r *feedRing) change(plan ring.Plan, nodes ...*node) {
	joint, err := r.conf.Begin(plan)
	if r.must(err); err != nil {
		return
	}
	for _, r.conf = range []*ring.Configuration{joint, joint.Finish(false)} {
		for _, n := range nodes {
			n.follow([]*ring.Configuration{r.conf})
		}
		r.run(checkPatience)
		for _, n := range nodes {
			if n.conf().Epoch != r.conf.Epoch || r.conf.Joint() && r.conf.New.Has(n.full) && !n.copied {
				r.must(fmt.Errorf("node %s is not ready in epoch %d", n.name, r.conf.Epoch))
			}
		}
	}
}

// beginWrite prepares a write of cachedKey, and returns a function that has a member accept it.
func (r *feedRing) beginWrite() (accept func(n *node)) {
	cell := r.a.disk.cells[cachedKey]
	cell.Accepted = register.Ballot{Time: r.a.time().Wall + register.Timestamp(r.began.Add(time.Second)) - register.Timestamp(r.began), Node: r.a.id}
	cell.Value.Lineage = slices.Concat([]register.Past{{Write: cell.Accepted, Op: cell.Accepted}}, cell.Value.Lineage)
	return func(n *node) {
		n.adopt(1, []keyCell{{cachedKey, cell}}, func(int) {})
		r.run(50 * time.Millisecond)
	}
}

// lateQuorum reports a write that only a has accepted. After the reader has cached the old value again, b accepts
// the write too, and the next call does not reach b.
func lateQuorum(r *feedRing) {
	accept := r.beginWrite()
	accept(r.a)
	r.connect(r.a, r.b)
	r.catchUp(r.a)
	r.connect(r.b, r.c)
	r.cache(r.c, cachedKey)
	accept(r.b)
	r.connect(r.a, r.b)
	r.cache(r.a, cachedKey)
	r.connect(r.a, r.c)
	r.catchUp(r.c)
}

// valueOfOneOwner reports a write that only the caller has accepted, and that the others never see.
func valueOfOneOwner(r *feedRing) {
	r.beginWrite()(r.a)
	r.connect(r.a, r.b)
	r.catchUp(r.a)
	r.connect(r.b, r.c)
	r.cache(r.c, cachedKey)
	r.catchUp(r.c)
}

// valueInABacklog calls at a, which has missed the second of two writes. The page of b has only the first.
func valueInABacklog(r *feedRing) {
	r.put(r.b, cachedKey)
	r.connect(r.b, r.c)
	r.put(r.b, slices.Repeat([]string{otherKey}, 10)...)
	r.put(r.b, cachedKey)
	r.connect(r.a, r.b)
	r.feed.pageEntries = 2
	r.catchUp(r.a)
}

// valueUnderAnIntent calls after a transaction has committed, whose intents nobody applies.
func valueUnderAnIntent(r *feedRing) {
	var err error
	r.a.txns, err = txn.New(txn.Config{Timeout: time.Hour, Named: 1})
	r.must(err)
	r.a.spawn(checkPatience, func(p *process) {
		r.must(r.feed.commit(r.a, dyingEnv{txnEnv{fenceEnv{p}}, 0}, []txn.Op{{Verb: txn.Set, Key: cachedKey}, {Verb: txn.Set, Key: otherKey}}))
	})
	r.run(time.Second)
	r.catchUp(r.b)
}

// openVote calls while an acknowledged vote is still open at every member that answers.
func openVote(r *feedRing) {
	r.cache(r.b, votedKey)
	call := r.kernel.Now
	batch := &register.Batch{Accesses: []register.Access{{Key: votedKey, Change: &register.Change{}}}}
	r.must(r.await("the vote", func(done func(register.Result)) {
		r.a.commit(batch, register.AnyTerm, time.Hour, func(res voteResult) {
			r.isolate(r.a, true) // before the others learn the outcome
			done(register.Result{Outcome: res.outcome})
		})
	}, func(time.Duration, register.Result) error { return nil }))
	r.feed.observe(votedKey, observation{live: true, call: call, ends: r.kernel.Now})
	r.run(time.Millisecond)
	r.catchUp(r.b)
}

// rolledBackLog starts b from an old copy of its disk, which the ring does not notice. Its log then uses the
// numbers behind the reader's position again.
func rolledBackLog(r *feedRing) {
	old := r.b.disk.clone()
	r.b.crash()
	r.b.start()
	r.put(r.b, otherKey, otherKey, otherKey)
	r.readAllLogs(r.a)
	r.cache(r.a, cachedKey)
	r.b.crash()
	r.b.disk = old
	r.b.start()
	r.connect(r.a, r.b)
	r.put(r.b, cachedKey)
	r.put(r.b, slices.Repeat([]string{otherKey}, 5)...)
	r.connect(r.b, r.c)
	r.catchUp(r.c)
}

// commitLate starts a transaction at a for each list of keys, and lets the reader call while they are pending and
// again after they have committed. Nobody applies their intents.
func (r *feedRing) commitLate(writeSets ...[]string) {
	const delay = 2 * time.Second
	var err error
	r.a.txns, err = txn.New(txn.Config{Timeout: time.Hour, Named: 1})
	r.must(err)
	r.b.txns = r.a.txns
	keys := slices.Concat(writeSets...)
	cacheAll := func() {
		r.must(r.awaitProcess(r.b, delay, func(env txnEnv) error {
			return env.Each(len(keys), func(i int) error { return r.reader.fill(env, keys[i]) })
		}))
	}
	committed := 0
	for _, keys := range writeSets {
		var ops []txn.Op
		for _, key := range keys {
			ops = append(ops, txn.Op{Verb: txn.Set, Key: key})
		}
		r.a.spawn(checkPatience, func(p *process) {
			r.must(r.feed.commit(r.a, dyingEnv{txnEnv{fenceEnv{p}}, delay}, ops))
			committed++
		})
	}
	r.run(delay / 4)
	r.catchUp(r.b)
	cacheAll()
	if committed > 0 || len(r.reader.cache) < len(keys) {
		r.must(fmt.Errorf("%d transactions committed too early, and only %d keys are cached", committed, len(r.reader.cache)))
	}
	r.run(checkPatience)
	r.catchUp(r.b)
	cacheAll()
	r.must(r.awaitProcess(r.b, checkPatience, r.reader.awaitQuiet))
}

// manyPendingTxns has more transactions pending than a cursor can follow.
func manyPendingTxns(r *feedRing) {
	var writeSets [][]string
	for i := range 70 {
		writeSets = append(writeSets, []string{fmt.Sprint("x", i), fmt.Sprint("y", i)})
	}
	r.commitLate(writeSets...)
}

// txnWithManyParts commits a transaction whose write set has more parts than one step of a call reads.
func txnWithManyParts(r *feedRing) {
	var keys []string
	for i := range 40 {
		keys = append(keys, fmt.Sprint("x", i))
	}
	r.commitLate(keys)
}

// admissionDuringBacklog admits b while the reader is far behind in the log of a, the only other member that has
// a change. The next call does not reach a.
func admissionDuringBacklog(r *feedRing) {
	r.put(r.a, slices.Repeat([]string{otherKey}, 30)...)
	r.connect(r.a, r.b)
	r.put(r.a, cachedKey)
	r.b.disk.log.trim(len(r.b.disk.log.entries))
	r.connect(r.a, r.b, r.c)
	r.feed.pageEntries = 2
	r.must(r.callUntil(r.a, 0, func(res *feed.Result) bool { return r.b.disk.log.contains(res.Cursor.Positions()[r.b.id]) }))
	r.connect(r.b, r.c)
	r.catchUp(r.c)
}

// outdatedCaller calls at a, which has missed that it and b were removed.
func outdatedCaller(r *feedRing) {
	r.connect(r.b, r.c, r.d)
	r.change(ring.Plan{Join: []ring.Member{r.d.member()}, Remove: []ring.ID{r.a.full, r.b.full}}, r.b, r.c, r.d)
	r.put(r.c, cachedKey)
	r.connect(r.a, r.b)
	if err := r.callUntil(r.a, 0, isComplete); !errors.Is(err, errDeadline) {
		r.must(err)
	}
}

// tombstoneOfFormerMembers collects a tombstone, and then replaces all members with d, which never hears of it.
func tombstoneOfFormerMembers(r *feedRing) {
	r.write(r.a, cachedKey, register.Change{Kind: register.Delete})
	r.forget = true
	r.allKeys = []string{cachedKey}
	r.must(r.checkTombstonesCollected())
	r.change(ring.Plan{Join: []ring.Member{r.d.member()}, Remove: []ring.ID{r.a.full, r.b.full, r.c.full}}, r.nodes...)
	r.catchUp(r.d)
}

// abandonedEpoch has a and b remove c, and write a key that the reader caches. They fail, and c is forced to
// continue alone, with the same epoch numbers and without that key.
func abandonedEpoch(r *feedRing) {
	r.connect(r.a, r.b)
	r.change(ring.Plan{Remove: []ring.ID{r.c.full}}, r.a, r.b)
	r.put(r.a, otherKey)
	r.readAllLogs(r.a)
	r.cache(r.a, otherKey)
	for _, n := range []*node{r.a, r.b, r.d} {
		n.destroy()
	}
	r.chooseTimeouts()
	r.driveUntil, r.c.driver = r.kernel.Now+time.Hour, r.c.newDriver()
	r.must(r.forceRing([]*node{r.c}, []*node{r.c}, []ring.ID{r.a.full, r.b.full}))
	r.cache(r.c, otherKey)
	r.catchUp(r.c)
}
