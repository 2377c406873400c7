package locking

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A session is the local state of a session that holds locks. The keeper's mu guards its mutable fields.
type session struct {
	id  string
	ttl time.Duration
	// deletes is set for backend.BehaviorDelete.
	deletes bool
	// ctx is canceled when the session has ended, may have been destroyed, or has no users left.
	ctx    context.Context
	cancel context.CancelFunc

	// users counts the session's locks and pending Lock calls.
	users int
	locks map[*lock]struct{}
	// releasing holds the releases in progress, by key.
	releasing map[string]*unlocking
	// deadline is the earliest time at which the session may expire, if it has a TTL.
	deadline time.Duration
	// renewErr is the error of the latest renewal that ended, or nil if that renewal succeeded.
	renewErr error
	// expiry and renewal stop the timers for the deadline and the next renewal. Each is nil if its timer is
	// not set.
	expiry, renewal func()
	// attempts counts the renewals that keepAlive has sent.
	attempts uint64
	// gone is set for a session that Lock created. It is closed once the session has been destroyed or no
	// longer needs to be.
	gone chan struct{}
	// unused has the options of a failed Lock call that created the session, and may have locked the key.
	unused *backend.LockOptions
}

// openSession creates the session that opts describe, or renews the given one. Either way the keeper learns
// the session's TTL and deadline.
func (k *Keeper) openSession(ctx context.Context, opts backend.LockOptions) (*session, error) {
	var made *backend.Session
	var err error
	own, sent := opts.Session == "", k.clock.Now()
	if own {
		if opts.Own.TTL == 0 {
			opts.Own.TTL = backend.DefaultLockTTL
		}
		made, err = k.create(ctx, opts)
	} else {
		made, err = k.RenewSession(ctx, opts.Session)
	}
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return nil, errClosed(opts.Key)
	}
	s := k.sessions[made.ID]
	if s == nil {
		s = &session{id: made.ID, ttl: made.TTL, deletes: made.Behavior == backend.BehaviorDelete, locks: map[*lock]struct{}{},
			releasing: map[string]*unlocking{}}
		s.ctx, s.cancel = context.WithCancel(k.ctx)
		k.sessions[s.id] = s
	}
	s.users++
	k.extend(s, sent)
	if own {
		s.gone = make(chan struct{})
		k.renewAt(s, sent+s.renewInterval())
	}
	return s, nil
}

// LockSessions is a Store that distinguishes the sessions created for locks. It may end them itself when
// the process that holds the locks exits.
type LockSessions interface {
	Store
	// CreateLockSession is CreateSession for a session that Lock creates.
	CreateLockSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error)
}

// create creates the session of a lock. If ctx ends first, the request continues in the background and the
// session is destroyed once it exists, because its ID is unknown until then.
func (k *Keeper) create(ctx context.Context, opts backend.LockOptions) (*backend.Session, error) {
	type answer struct {
		made *backend.Session
		err  error
	}
	answers := make(chan answer) // The result is always received unless ctx has ended.
	making, cancel := context.WithCancel(context.WithoutCancel(ctx))
	createSession := k.store.CreateSession
	if s, ok := k.store.(LockSessions); ok {
		createSession = s.CreateLockSession
	}
	err := k.background(opts.Key, func() {
		defer cancel()
		defer context.AfterFunc(k.ctx, cancel)()
		made, err := createSession(making, opts.Own)
		select {
		case answers <- answer{made, err}:
		case <-ctx.Done():
			if err == nil {
				k.destroy(&session{id: made.ID, ttl: made.TTL})
			}
		}
	})
	if err != nil {
		cancel()
		return nil, err
	}
	select {
	case a := <-answers:
		return a.made, a.err
	case <-ctx.Done():
		stop := k.clock.AfterFunc(destroyTimeout, cancel)
		context.AfterFunc(making, func() { stop() })
		return nil, backend.Errorf(backend.NoQuorum, opts.Key, "its session was still being created")
	}
}

// extend records that s lives for its TTL from the time sent. The caller holds mu.
func (k *Keeper) extend(s *session, sent time.Duration) {
	if s.ttl == 0 || s.ctx.Err() != nil {
		return
	}
	s.deadline = max(s.deadline, sent+s.ttl-s.ttl/drift)
	if s.expiry == nil && !k.closed {
		s.expiry = k.after(s.deadline-k.clock.Now(), func() { k.expire(s) })
	}
}

// expire runs at the deadline of s. It marks the session's locks as lost unless the session was renewed in
// the meantime.
func (k *Keeper) expire(s *session) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.expiry == nil {
		return // The timer was stopped.
	}
	k.collectRenewals()
	s.expiry = nil
	if left := s.deadline - k.clock.Now(); left > 0 && !k.closed {
		s.expiry = k.after(left, func() { k.expire(s) })
		return
	}
	k.loseAll(s, lossOfExpiry(s))
}

// overdue reports whether s may have ended. It reads the clock rather than relying on the timer, because
// this process may have been suspended. The caller holds mu.
func (k *Keeper) overdue(s *session) bool {
	return s.ctx.Err() != nil || k.destroying[s.id] > 0 || k.expired(s)
}

// isOverdue is overdue for a caller that does not hold mu.
func (k *Keeper) isOverdue(s *session) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.overdue(s)
}

// expired reports whether s has reached its deadline, counting the renewals that the store has reported. The
// caller holds mu.
func (k *Keeper) expired(s *session) bool {
	if s.ttl == 0 || k.clock.Now() < s.deadline {
		return false
	}
	k.collectRenewals()
	return k.clock.Now() >= s.deadline
}

// ended reports whether s has ended for a reason other than Close.
func (k *Keeper) ended(s *session) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return s.ctx.Err() != nil && !k.closed
}

// stop stops the timers of s. The caller holds mu.
func (s *session) stop() {
	for _, alarm := range []*func(){&s.expiry, &s.renewal} {
		if *alarm != nil {
			(*alarm)()
			*alarm = nil
		}
	}
}

// markEnded records that s has ended permanently. The caller holds mu.
func (k *Keeper) markEnded(s *session, why loss) {
	s.cancel()
	s.stop()
	k.loseAll(s, why)
}

// loseAll marks all locks of s as lost. The caller holds mu.
func (k *Keeper) loseAll(s *session, why loss) {
	for l := range s.locks {
		k.lose(l, why)
	}
}

// leave ends the use of s by one lock or one failed Lock call. If own is set, it also destroys the session.
// The caller holds mu.
func (k *Keeper) leave(s *session, own bool) {
	if !own || s.ctx.Err() != nil || k.closed {
		k.drop(s, own)
		return
	}
	s.endRenewals()
	k.running.Go(func() {
		if s.unused != nil {
			k.releaseUnused(s)
		}
		k.destroy(s)
		k.mu.Lock()
		defer k.mu.Unlock()
		k.drop(s, true)
	})
}

// drop removes one user of s. The caller holds mu.
func (k *Keeper) drop(s *session, own bool) {
	if own {
		close(s.gone)
	}
	k.locks--
	if s.users--; s.users == 0 {
		s.stop()
		s.cancel()
		delete(k.sessions, s.id)
	}
}

// releaseUnused frees the key of a failed Lock call, because the end of the session would start a lock delay. It tries only
// once, since that delay is all that a failure costs.
func (k *Keeper) releaseUnused(s *session) {
	ctx, cancel := context.WithTimeout(k.ctx, destroyTimeout)
	defer cancel()
	e, err := k.store.Get(ctx, s.unused.Key, backend.GetOptions{})
	if err != nil || e == nil || e.Session != s.id {
		return
	}
	_, _ = k.store.Txn(ctx, s.unlockOps(e))
}

// destroy destroys a session that Lock created. It retries until the session must have expired anyway.
func (k *Keeper) destroy(s *session) {
	p := newBackoff(k.clock)
	defer p.end()
	end := k.clock.Now() + 2*s.ttl
	for k.ctx.Err() == nil && k.clock.Now() < end {
		p.start()
		ctx, cancel := context.WithTimeout(k.ctx, destroyTimeout)
		err := k.DestroySession(ctx, s.id)
		cancel()
		if err == nil || backend.CodeOf(err) == backend.Closed {
			return
		}
		p.wait(k.ctx)
	}
}
