package ringsim

import (
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restore"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file implements a node's part in snapshot restores: the environment of package restore, and
// registers that are bound to a term.

var errTermOver = errors.New("the term is over")

// termRegisters gives access to the registers during one term only. An operation may run until the deadline
// of its process.
type termRegisters struct {
	txnEnv
	term uint64
}

var _ restore.Registers = termRegisters{}

// current returns the node's configuration and term. It waits while the node is between two configurations.
func (p *process) current() (*ring.Configuration, uint64) {
	for p.node.shard.Epoch() != p.node.conf().Epoch {
		p.wait(time.Millisecond, func(func()) {})
	}
	return p.node.conf(), p.node.shard.Term()
}

func (r termRegisters) run(begin func(now register.Now, token uint64, timeout time.Duration)) (res register.Result, err error) {
	timeout := r.end - r.Now()
	if timeout <= 0 {
		return res, errDeadline
	}
	r.wait(time.Hour, func(done func()) {
		r.node.call(func(now register.Now, token uint64) { begin(now, token, timeout) }, func(got register.Result) {
			res = got
			done()
		})
	})
	switch res.Outcome {
	case register.Done, register.Refused, register.Held, register.Fenced:
		return res, nil
	case register.Unknown:
		return res, fmt.Errorf("%w: %w", txn.ErrUnknown, errLost)
	}
	return res, errLost
}

func (r termRegisters) Read(key string) (register.Value, error) {
	res, err := r.run(func(now register.Now, token uint64, timeout time.Duration) {
		r.node.shard.ReadIn(now, token, r.term, key, false, timeout)
	})
	return res.Value, err
}

func (r termRegisters) Change(key string, c register.Change) (register.Result, error) {
	return r.run(func(now register.Now, token uint64, timeout time.Duration) {
		r.node.shard.SubmitIn(now, token, r.term, key, c, timeout)
	})
}

func (r termRegisters) Sleep(d time.Duration) error {
	if r.node.shard.Term() != r.term {
		return errTermOver
	}
	return r.txnEnv.Sleep(d)
}

func (r termRegisters) Open(int) (listing.Ring, error) {
	if _, term := r.current(); term != r.term {
		return nil, errTermOver
	}
	if r.Now() > r.end {
		return nil, errDeadline
	}
	return termListEnv{listEnv{r.txnEnv, r.node.placement}, r}, nil
}

func (r termRegisters) Page(member ring.Node, q *listing.ScanRequest) (*listing.ScanReply, error) {
	l, req := listEnv{r.txnEnv, r.node.placement}, *q
	if l.placement.Configuration().Epoch != q.Epoch {
		return nil, listing.ErrTooFewMembers
	}
	pages, err := gather(l, []ring.Node{member}, listing.AllOf([]ring.Node{member}), l.afterVotes(q.Prefix), func(to *node) *listing.ScanReply {
		m := l.member(to, nil)
		m.Local = false // reply with encoded cells
		return m.Page(&req)
	})
	return pages[member], err
}

// Usable is true for any member that is up or will restart. A restore therefore skips only members that
// have failed permanently, and no earlier write may survive it.
func (r termRegisters) Usable(member ring.Node) bool {
	n := r.node.sim.network.nodes[member]
	return n != nil && !n.dead()
}

// termListEnv is the environment of a listing that is bound to a term.
type termListEnv struct {
	listEnv
	bound termRegisters
}

func (l termListEnv) Read(key string) (register.Value, error) { return l.bound.Read(key) }

func (l termListEnv) Change(key string, c register.Change) (register.Result, error) {
	return l.bound.Change(key, c)
}

// restoreEnv is the environment in which restore.Run runs.
type restoreEnv struct {
	txnEnv
	// proposing is called with each name that the restore proposes.
	proposing func(name string)
}

var _ restore.Ring = restoreEnv{}

func (r restoreEnv) Current() (*ring.Configuration, uint64) { return r.current() }

func (r restoreEnv) Propose(cur *ring.Configuration, name string) error {
	r.proposing(name)
	return r.node.newDriver().Restore(reconfigEnv{r.fenceEnv}, cur, name)
}

// Announce notifies the other nodes of the new epoch, as the mesh does. While faults are active it skips
// some nodes, which learn of the epoch through slow gossip, because correctness must not depend on the
// announcement.
func (r restoreEnv) Announce() {
	s, from := r.node.sim, r.node.id
	for _, to := range s.nodes {
		if to != r.node && (s.kernel.Now > s.faultsUntil || s.kernel.Chance(0.8)) {
			s.network.reach(from, to.id, false, func(to *node) { to.requestChain(from) })
		}
	}
}

func (r restoreEnv) InTerm(term uint64, do func(restore.Registers) error) error {
	bound := termRegisters{r.txnEnv, term}
	for {
		if err := do(bound); err == nil || bound.Sleep(20*time.Millisecond) != nil {
			return err
		}
	}
}

func (r restoreEnv) Concurrently(feed func(add func(size int, job func() error) error) error) error {
	var failed error
	running := 0
	err := feed(func(_ int, job func() error) error {
		if failed != nil {
			return failed
		}
		running++
		r.begin(func() {
			if err := job(); failed == nil {
				failed = err
			}
			running--
		})
		return nil
	})
	for running > 0 {
		r.wait(5*time.Millisecond, func(func()) {})
	}
	if failed != nil {
		return failed
	}
	return err
}

func (r restoreEnv) Detached(do func(restore.Ring) error) error {
	r.end = r.Now() + restoreTimeout
	return do(r)
}

func (r restoreEnv) Transactions() *txn.Coordinator { return r.node.coordinator() }
