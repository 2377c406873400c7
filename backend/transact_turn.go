package backend

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/shared"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/base/turns"
)

const (
	// transactLease is how long a call of Transact keeps its turn.
	transactLease = time.Second
	// usualStreak is how many turns in a row follow each other without a pause, on average.
	usualStreak = 8
)

var transactQueues = shared.Table[Transactional, *turns.Queue]{New: func() *turns.Queue { return &turns.Queue{} }}

// A contender is one call of Transact among its rivals. Those in one process take turns on the keys that they read and
// write, so only the hosts compete at the store. The keys are known only once the function has run.
type contender struct {
	store Transactional
	// turn is nil until an attempt has been ready to commit.
	turn  *turns.Turn
	leave func(keep time.Duration)
	// queued is set if the turn has others before it, and waited once the call has waited for them.
	queued, waited bool

	// began is the start of the last attempt.
	began  time.Time
	outage *retrier
	losses int
}

// mayCommit reports whether an attempt that has changed keys should commit. It should not if a rival is ahead of it.
func (c *contender) mayCommit(keys []string) bool {
	if c.turn != nil || len(keys) == 0 {
		return true
	}
	var queue *turns.Queue
	queue, c.leave = transactQueues.Join(c.store)
	c.turn = queue.Join(keys)
	c.queued = c.turn.Queued()
	return !c.queued && c.turn.Wait(context.Background(), transactLease)
}

// pause waits after an attempt that has failed with err. It returns false if ctx has ended.
func (c *contender) pause(ctx context.Context, err error) bool {
	switch {
	case c.queued && !c.waited:
		c.awaitTurn(ctx)
		return contextError(ctx) == nil
	case c.turn != nil && CodeOf(err) == TxnConflict:
		// If the losers backed off further and further, the host that has won would keep winning.
		c.losses++
		longest := min(max(time.Since(c.began), minRound)*time.Duration(1+c.losses/usualLosses), maxRound)
		return sleep.For(ctx, rand.N(longest)) == nil && contextError(ctx) == nil
	case c.outage == nil:
		c.outage = newRetrier()
	}
	return c.outage.pause(ctx)
}

// awaitTurn waits for the call's turn, for half of the time that ctx has left. The call then competes without one, because
// those before it may be much slower.
func (c *contender) awaitTurn(ctx context.Context) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	c.waited = true
	c.turn.Wait(ctx, transactLease)
}

// end ends the call's turn, if it has one. Now and then it first leaves the keys alone for as long as its last attempt
// took. A host whose attempts follow each other without a gap would never let another win, and cannot tell that one tries.
func (c *contender) end() {
	end := func() {
		c.turn.End()
		c.leave(0)
	}
	switch {
	case c.turn == nil:
	case c.queued && rand.N(usualStreak) == 0:
		time.AfterFunc(min(time.Since(c.began), maxRound), end)
	default:
		end()
	}
}
