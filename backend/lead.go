package backend

import (
	"context"
	"sync"
	"time"
)

// resignTimeout bounds the release of a leader's lock. After that, the lock ends with its session.
const resignTimeout = MinFencedTTL

// Lead campaigns for the lock opts.Key, and calls lead each time it wins. The fence is in force by then, so once lead
// runs, no earlier leader can complete a write that carries its fence. lead must pass the fence with every write, and
// return when its context ends. That happens when the lock is lost, and context.Cause then says why.
//
// When lead returns, Lead releases the lock. It campaigns again if the lock was lost, or if lead has returned an error
// with the code Fenced, LockLost, SessionInvalid, TxnConflict, NoQuorum, NotReady or UnknownOutcome. The next term's
// fence also settles every fenced write whose outcome was unknown. Otherwise Lead returns what lead has returned. It
// waits out outages, and returns the context's error once ctx has ended. Lead logs nothing, so lead should log its errors.
//
// The fence makes it safe to replace a leader quickly, so opts.Own has other defaults than in Locker.Lock: no lock
// delay, and a TTL of MinFencedTTL, or MinTTL where that is not supported. Set a lock delay if leaders also act outside
// the store, where no fence stops them. opts.Session must be empty.
//
// The lock's fence outlasts Lead. It counts toward MaxFences until it is dropped; see FenceAdmin.
func Lead(ctx context.Context, b Backend, opts LockOptions, lead func(ctx context.Context, fence Fence) error) error {
	store, ok := b.(electoralStore)
	switch {
	case !ok:
		return Errorf(Invalid, opts.Key, "Lead needs a backend with sessions, locks and fences, and a %T has: %v", b, CapabilitiesOf(b))
	case opts.Session != "":
		return Errorf(Invalid, opts.Key, "Lead creates a session for each term; leave LockOptions.Session empty")
	}
	opts.Own.Fenced = true
	if opts.Own.LockDelay == 0 {
		opts.Own.LockDelay = NoLockDelay
	}
	r := newRetrier()
	for {
		lost := false
		lock, err := campaign(ctx, store, opts)
		if err == nil {
			lost, err = serveTerm(ctx, store, lock, lead)
		}
		if ctx.Err() == nil && !lost && !callsForNewTerm(err) {
			return err
		}
		if !r.pause(ctx) {
			return ctx.Err()
		}
	}
}

// electoralStore is what Lead needs of a backend.
type electoralStore interface {
	Sessions
	Locker
	Fencer
}

// callsForNewTerm reports whether an error of the store ends only one campaign or one term.
func callsForNewTerm(err error) bool {
	switch CodeOf(err) {
	case Fenced, LockLost, SessionInvalid, TxnConflict, NoQuorum, NotReady, UnknownOutcome:
		return true
	}
	return false
}

// campaign waits for the lock. Unless opts has a TTL, it uses the shortest that the store accepts.
func campaign(ctx context.Context, store Locker, opts LockOptions) (lock Lock, err error) {
	ttls := []time.Duration{MinFencedTTL, MinTTL}
	if opts.Own.TTL != 0 {
		ttls = []time.Duration{opts.Own.TTL}
	}
	for _, ttl := range ttls {
		opts.Own.TTL = ttl
		lock, err = store.Lock(ctx, opts)
		if CodeOf(err) != Invalid {
			break
		}
	}
	return lock, err
}

// serveTerm raises the fence of a lock, calls lead, and releases the lock. It reports whether the lock was lost first.
func serveTerm(ctx context.Context, store electoralStore, lock Lock, lead func(context.Context, Fence) error) (lost bool, err error) {
	defer resign(ctx, store, lock)
	term, end := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer end(nil)
	watching.Go(func() {
		select {
		case <-lock.Lost():
			end(lossOf(lock))
		case <-term.Done():
		}
	})

	fence := FenceOf(lock)
	err = store.Fence(term, fence)
	if err == nil && !isLost(lock) {
		err = lead(term, fence)
	}
	return isLost(lock), err
}

// resign releases a leader's lock, even if ctx has ended.
func resign(ctx context.Context, store Sessions, lock Lock) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resignTimeout)
	defer cancel()
	if lock.Unlock(ctx) != nil && !isLost(lock) {
		// Even a call that fails ends the renewals, which would otherwise keep the lock held with nobody leading.
		_ = store.DestroySession(ctx, lock.Session())
	}
}

func isLost(lock Lock) bool {
	select {
	case <-lock.Lost():
		return true
	default:
		return false
	}
}

// lossOf returns why a lock was lost.
func lossOf(lock Lock) error {
	if reporter, ok := lock.(LossReporter); ok {
		return reporter.Err()
	}
	return Errorf(LockLost, lock.Key(), "the lock is no longer held")
}
