package replica

import (
	"context"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// This file offers the member's votes on transactions (chord/internal/protocol/vote) to the other components. A client
// has none.

// CanVote implements txn.Voter.
func (r Registers) CanVote() bool {
	d := r.replica.votes.Load()
	return d != nil && d.possible.Load() && r.replica.core.InQuorum() && !r.replica.core.DiskFull()
}

// Peek implements txn.Voter.
func (r Registers) Peek(key string) (v register.Value, err error) {
	var ok bool
	r.replica.Driver(key).applyAndWaitContext(r.Ctx, func(shard *register.Shard, _ register.Now) {
		var cell register.Cell
		cell, ok = shard.Peek(key)
		v = cell.Value
	})
	if !ok && r.Ctx.Err() == nil { // the cell is damaged
		return r.replica.ReadRegister(r.Ctx, key, false)
	}
	if !ok {
		return v, backend.WithContextError(r.Ctx, r.replica.resultError(key, &register.Result{Outcome: register.NoQuorum}, nil))
	}
	return v, nil
}

var _ txn.Fetcher = Registers{}

// Owns implements txn.Fetcher.
func (r Registers) Owns(key string) bool {
	c := r.replica.core
	st := c.State()
	return st != nil && st.Placement.Owns(c.ID, key)
}

// Fetch implements txn.Fetcher.
func (r Registers) Fetch(key string, stale bool) (*register.Cell, error) {
	if _, err := r.replica.core.WaitReady(r.Ctx, key); err != nil {
		return nil, err
	}
	t := core.TermOf(r.Ctx)
	res, err := r.replica.RunOnShard(r.Ctx, key, func(shard *register.Shard, now register.Now, token uint64) {
		shard.Fetch(now, token, t.Number(), key, stale, core.TimeLeft(r.Ctx))
	})
	return res.Cell, t.TranslateError(key, err)
}

// Vote implements txn.Voter.
func (r Registers) Vote(b *register.Batch) ([]register.Value, register.Outcome, error) {
	c, d := r.replica.core, r.replica.votes.Load()
	if err := c.CheckDiskStall(""); err != nil {
		return nil, 0, err
	}
	r.replica.pause.wait(r.Ctx, c.Done(), func(prefix string) bool {
		return slices.ContainsFunc(b.Accesses, func(a register.Access) bool { return a.Change != nil && isUnder(a.Key, prefix) })
	})
	if _, err := c.WaitReady(r.Ctx, ""); err != nil {
		return nil, 0, err
	}
	type result struct {
		outcome register.Outcome
		after   []register.Value
	}
	results := make(chan result, 1)
	req := &vote.Request{Batch: b, Term: core.TermOf(r.Ctx).Number(), Impatient: r.Impatient}
	req.Done = func(outcome register.Outcome, after []register.Value) { results <- result{outcome, after} }
	d.post(func() { d.requests = append(d.requests, req) })
	res, cause := await(r.Ctx, c, results)
	if cause != nil {
		d.post(func() { d.member.Cancel(req) })
		var err error
		if res, err = await(context.Background(), c, results); err != nil {
			res.outcome = register.Unknown
		}
	}
	switch {
	case res.outcome == register.Unknown:
		return nil, 0, fmt.Errorf("%w: %w", txn.ErrUnknown, r.replica.resultError("", &register.Result{Outcome: register.Unknown}, cause))
	case res.outcome != register.Done && cause != nil:
		return nil, 0, backend.WithContextError(r.Ctx, &backend.Error{Code: backend.NoQuorum, Message: "the request timed out or was canceled while waiting for another transaction; " + phrase.NothingChanged, Cause: cause})
	}
	return res.after, res.outcome, nil
}

// onVote passes a message from another member to the vote driver.
func (r *Replica) onVote(from ring.Node, body []byte) {
	if r.opts.DropVote != nil && len(body) > 0 && r.opts.DropVote(vote.Kind(body[0])) {
		return
	}
	if d := r.votes.Load(); d != nil && r.core.State() != nil && (r.core.InQuorum() || !barrier.Holds(barrier.Rejoin)) {
		d.onMessage(from, body)
	}
}

// VoteMayChange reports whether key may be about to change because of an open vote of this member. A stale read
// does not show that, although the transaction may have been acknowledged.
func (r *Replica) VoteMayChange(ctx context.Context, key string) (held bool, err error) {
	if !r.Driver(key).applyAndWaitContext(ctx, func(shard *register.Shard, _ register.Now) { held = shard.HeldAgainst(&register.Claim{Key: key}) }) {
		return false, backend.WithContextError(ctx, r.resultError(key, &register.Result{Outcome: register.NoQuorum}, nil))
	}
	return held, nil
}

// AwaitVotes waits until the store shows the outcome of the open votes that write keys under prefix. A handler
// that answers from the store must call it first, because those transactions may have been acknowledged. It
// fails if the member is not in epoch.
func (r *Replica) AwaitVotes(ctx context.Context, epoch uint64, prefix string) error {
	d := r.votes.Load()
	if d == nil || d.isIdleIn(epoch) {
		return nil
	}
	passed := make(chan bool, 1)
	var cancel func()
	d.post(func() { cancel = d.member.Barrier(epoch, prefix, func(ok bool) { passed <- ok }) })
	ok, err := await(ctx, r.core, passed)
	if err != nil {
		d.post(func() { cancel() })
	}
	return barrierError(epoch, ok, err)
}

// VotesQuiet reports whether AwaitVotes would succeed without waiting for a vote. It is false if ctx ends.
func (r *Replica) VotesQuiet(ctx context.Context, epoch uint64, prefix string) bool {
	d := r.votes.Load()
	if d == nil || d.isIdleIn(epoch) {
		return true
	}
	result := make(chan bool, 1)
	d.post(func() { result <- d.member.Quiet(epoch, prefix) })
	quiet, err := await(ctx, r.core, result)
	return quiet && err == nil
}

// SuspendVotes waits until the member has no open vote, and keeps it so until resume is called, once. It fails
// if the member is not in epoch.
func (r *Replica) SuspendVotes(ctx context.Context, epoch uint64) (resume func(), err error) {
	d := r.votes.Load()
	drained := make(chan bool, 1)
	var end func()
	d.post(func() { end = d.member.Suspend(epoch, func(ok bool) { drained <- ok }) })
	resume = func() { d.post(func() { end() }) }
	ok, err := await(ctx, r.core, drained)
	if err := barrierError(epoch, ok, err); err != nil {
		resume()
		return nil, err
	}
	return resume, nil
}

// barrierError returns the error for a handler whose wait for votes has ended with ok and err.
func barrierError(epoch uint64, ok bool, err error) error {
	switch {
	case err != nil:
		return &mesh.RemoteError{Code: core.CodeNotReady, Message: "this member is still waiting for the outcome of a transaction: " + err.Error()}
	case !ok:
		return &mesh.RemoteError{Code: core.CodeStaleEpoch, Message: fmt.Sprintf("epoch %d has passed", epoch)}
	}
	return nil
}

// ReconfigureVotes moves the member's votes to a configuration that all shards have entered. The writes that
// this causes have been submitted to the store when it returns, unless the node is stopping.
func (r *Replica) ReconfigureVotes(conf *ring.Configuration) {
	d := r.votes.Load()
	if d == nil {
		return
	}
	done := make(chan struct{})
	d.post(func() {
		d.member.Reconfigure(conf)
		d.epoch = conf.Epoch
		d.possible.Store(vote.Possible(conf, r.core.ID.Node()))
		close(done)
	})
	_, _ = await(context.Background(), r.core, done)
}

// SweepVote tries to delete the status of a vote that was left behind.
func (r *Replica) SweepVote(ctx context.Context, key string) error {
	local, err := r.Registers(ctx).Peek(key)
	if err != nil {
		return err
	}
	d := r.votes.Load()
	done := make(chan struct{})
	d.post(func() { d.member.Sweep(key, &local, func() { close(done) }) })
	_, err = await(ctx, r.core, done)
	return err
}
