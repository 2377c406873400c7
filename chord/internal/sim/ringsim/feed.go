package ringsim

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file implements a node's part in the change feed, as a caller and as a member.

// feedEnv is the environment in which feed.Changes runs on a node.
type feedEnv struct {
	txnEnv
	scope feed.Scope
}

var _ feed.Ring = feedEnv{}

// Now has a different origin on each node, because cursors carry its readings from one to another.
func (f feedEnv) Now() time.Duration {
	return f.txnEnv.Now() + time.Duration(f.node.id%100_000)*time.Millisecond
}

func (f feedEnv) Placement() (*ring.Placement, error) {
	if f.txnEnv.Now() > f.end {
		return nil, errDeadline
	}
	return f.node.placement, nil
}

func (f feedEnv) RoundTrip() time.Duration { return 10 * time.Millisecond }

func (f feedEnv) Rewrite(key string) error {
	f.node.sim.stats.FeedRewrites++
	return listEnv{txnEnv: f.txnEnv}.Settle(key)
}

func (f feedEnv) Logs(members []ring.Node, request func(ring.Node) *feed.LogRequest, receive func(ring.Node, *feed.LogReply) feed.Wait) error {
	return askFeed(f, members, request, feed.AnswerLog, receive)
}

func (f feedEnv) Cells(members []ring.Node, request *feed.CellsRequest, receive func(ring.Node, *feed.CellsReply) feed.Wait) error {
	q := *request
	q.Limit = min(q.Limit, f.node.sim.feed.pageEntries)
	return askFeed(f, members, func(ring.Node) *feed.CellsRequest { return &q }, feed.AnswerCells, receive)
}

// feedPatience is how long a call waits for further replies.
var feedPatience = map[feed.Wait]time.Duration{feed.WaitBriefly: 3 * time.Millisecond, feed.WaitPatiently: 30 * time.Millisecond}

// askFeed sends members their requests, and passes the replies to receive for as long as that asks for more.
func askFeed[Q, R any](f feedEnv, members []ring.Node, request func(ring.Node) *Q, answer func(feed.Member, *Q) (*R, error), receive func(ring.Node, *R) feed.Wait) error {
	s, from := f.node.sim, f.node.id
	if s.kernel.Now > f.end {
		return errDeadline
	}
	missing, over, wait := slices.Clone(members), false, feed.WaitAll
	responsive := func(m ring.Node) bool { return listEnv{txnEnv: f.txnEnv}.Usable(m) }
	f.wait(requestTimeout, func(done func()) {
		take := func(m ring.Node, reply *R, err error) {
			i := slices.Index(missing, m)
			if over || i < 0 || f.Dead() {
				return // a late or duplicate reply
			}
			before := wait
			if missing = slices.Delete(missing, i, i+1); err == nil {
				wait = receive(m, reply)
			}
			if over = len(missing) == 0 || wait == feed.WaitNone || wait != feed.WaitAll && !slices.ContainsFunc(missing, responsive); over {
				done()
			} else if patience, limited := feedPatience[wait]; limited && wait != before {
				asked := wait
				s.kernel.After(patience, func() {
					if wait == asked {
						done()
					}
				})
			}
		}
		for _, m := range members {
			q := request(m)
			s.network.deliver(from, m, false, func(to *node) {
				to.spawn(requestTimeout, func(p *process) {
					reply, err := answer(feedMember{p}, q)
					s.network.deliver(m, from, false, func(*node) { take(m, reply, err) })
				})
			})
		}
	})
	over = true
	return nil
}

// Await looks into the logs of the members that the node can reach, instead of following them with requests.
func (f feedEnv) Await(idle *feed.Idle, d time.Duration) (map[ring.Node]feed.Position, error) {
	s := f.node.sim
	quiet, woken := maps.Clone(idle.Read), false
	maps.Copy(quiet, idle.Unread)
	for end := s.kernel.Now + d; !woken && s.kernel.Now < end && f.node.conf().Epoch == idle.Epoch; {
		if s.kernel.Now > f.end {
			return nil, errDeadline
		}
		f.wait(min(s.kernel.Between(time.Millisecond, 40*time.Millisecond), end-s.kernel.Now), func(func()) {})
		for m, after := range quiet {
			if to := s.network.nodes[m]; to != nil && to.admitted && f.node.sees(to) {
				entries, next, _, err := to.disk.log.read(after, f.scope.Contains, 1)
				if len(entries) == 0 && err == nil {
					quiet[m] = next
				} else if _, read := idle.Read[m]; read {
					woken = true
				}
			}
		}
	}
	return quiet, nil
}

// feedMember is the environment in which a member answers a request of the feed.
type feedMember struct{ *process }

var _ feed.Member = feedMember{}

func (m feedMember) RequireEpoch(epoch uint64) error {
	n := m.node
	if _, member := n.conf().Member(n.full); !member || n.dead() || n.conf().Epoch != epoch || n.shard.Epoch() != epoch {
		return errEpochOver
	}
	return nil
}

func (m feedMember) AwaitVotes(epoch uint64, prefix string) error {
	v, passed := m.node.voter, false
	if v == nil {
		return nil
	}
	m.wait(requestTimeout, func(done func()) {
		v.input(func() {
			v.member.Barrier(epoch, prefix, func(ok bool) {
				passed = ok
				done()
			})
		})
	})
	if !passed {
		return errEpochOver
	}
	return nil
}

// store returns the member's disk. Occasionally it waits first, because a member does not read its cells and its
// log at one instant.
func (m feedMember) store() *disk {
	if s := m.node.sim; !s.healed && s.kernel.Chance(0.05) {
		m.wait(s.kernel.Between(0, 30*time.Millisecond), func(func()) {})
	}
	return m.node.disk
}

func (m feedMember) LogEnd() feed.Position { return m.store().log.end }

func (m feedMember) LogOrigin() (origin feed.Position) {
	if l := &m.node.disk.log; l.contains(l.origin) {
		origin = l.origin
	}
	return origin
}

func (m feedMember) ReadLog(after feed.Position, match func(string) bool, limit int) ([]feed.Entry, feed.Position, bool, error) {
	return m.store().log.read(after, match, min(limit, m.node.sim.feed.pageEntries))
}

func (m feedMember) Ballots(keys []string) (ballots []register.Ballot, err error) {
	for _, key := range keys {
		ballots = append(ballots, m.store().cells[key].Accepted)
	}
	return ballots, nil
}

func (m feedMember) Cells(scope feed.Scope, after string, visit func([]byte, register.Ballot, register.TxnID) bool) error {
	cells := m.store().cells
	for _, key := range slices.Sorted(maps.Keys(cells)) {
		if c := cells[key]; key > after && scope.Contains(key) && !visit([]byte(key), c.Accepted, intentOf(&c)) {
			break
		}
	}
	return nil
}

func (m feedMember) Configurations(after uint64, limit int) ([]*ring.Configuration, error) {
	confs := m.node.configsAfter(after)
	return confs[:min(limit, len(confs))], nil
}
