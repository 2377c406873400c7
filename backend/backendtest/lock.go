package backendtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

var lockCases = []testCase{
	{"Lock takes a key that is free", func(c *check) {
		for _, name := range []string{"new", "old"} {
			c.put("old", "v")
			l := c.lock(name, backend.LockOptions{Value: []byte("me")})
			e := c.get(name)
			require.Equal(c, c.key(name), l.Key())
			require.Equal(c, "me", string(e.Value))
			require.NotEmpty(c, e.Session)
			require.Equal(c, l.Session(), e.Session)
			require.Positive(c, l.Token())
			require.Equal(c, l.Token(), e.LockToken)
			require.False(c, isClosed(l.Lost()))
			made, err := c.sessions().Session(c.ctx, l.Session())
			require.NoError(c, err)
			require.Equal(c, backend.DefaultLockTTL, made.TTL)
			require.Equal(c, backend.DefaultLockDelay, made.LockDelay)

			value, held, err := l.Value(c.ctx)
			require.NoError(c, err)
			require.True(c, held)
			require.Equal(c, "me", string(value))
			require.NoError(c, l.Unlock(c.ctx))
			require.False(c, c.alive(l.Session()), "the lock's own session is still alive")
			require.Equal(c, "me", string(c.get(name).Value))
			require.Empty(c, c.get(name).Session)
			for _, value := range []func() ([]byte, bool, error){
				func() ([]byte, bool, error) { return l.Value(c.ctx) },
				func() ([]byte, bool, error) { return backend.LockValue(c.ctx, c.b, c.key(name)) },
				func() ([]byte, bool, error) { return backend.LockValue(c.ctx, c.b, c.key("none")) },
			} {
				_, held, err = value()
				require.NoError(c, err)
				require.False(c, held)
			}
		}
	}},
	{"Lock creates the requested session", func(c *check) {
		own := backend.SessionOptions{Name: "mine", TTL: time.Hour, Behavior: backend.BehaviorDelete, LockDelay: time.Second}
		l := c.lock("k", backend.LockOptions{Own: own})
		made, err := c.sessions().Session(c.ctx, l.Session())
		require.NoError(c, err)
		require.Equal(c, &backend.Session{ID: l.Session(), Name: "mine", TTL: time.Hour, Behavior: backend.BehaviorDelete, LockDelay: time.Second, Data: made.Data, CreateIndex: made.CreateIndex}, made)
		require.Empty(c, made.Data)
		require.NoError(c, l.Unlock(c.ctx))
		c.missing("k")
	}},
	{"Unlock releases the lock although its context has ended", func(c *check) {
		l := c.lock("k", backend.LockOptions{})
		ended, cancel := context.WithCancel(c.ctx)
		cancel()
		if err := l.Unlock(ended); err != nil {
			c.requireContextError(ended, err)
		}
		soon, cancel := context.WithTimeout(c.ctx, backend.DefaultLockTTL/2)
		defer cancel()
		next, err := c.b.(backend.Locker).Lock(soon, backend.LockOptions{Key: c.key("k")})
		require.NoError(c, err)
		c.unlock(next)
	}},
	{"Lock with a given session leaves that session alive", func(c *check) {
		s := c.session(backend.SessionOptions{})
		l := c.lock("k", backend.LockOptions{Session: s.ID, Value: []byte("me")})
		require.Equal(c, s.ID, l.Session())
		require.Equal(c, s.ID, c.get("k").Session)
		again := c.lock("k", backend.LockOptions{Session: s.ID, Value: []byte("me again")})
		require.Equal(c, l.Token(), again.Token(), "the holder may lock again")
		require.Equal(c, "me again", string(c.get("k").Value))
		require.NoError(c, again.Unlock(c.ctx))
		require.True(c, c.alive(s.ID))
		c.destroy(s.ID)
	}},
	{"Lost is closed by Unlock, which works once", func(c *check) {
		l := c.lock("k", backend.LockOptions{})
		require.NoError(c, l.Unlock(c.ctx))
		c.requireLost(l)
		c.fails(l.Unlock(c.ctx), backend.LockLost, c.key("k"))
		next := c.lock("k", backend.LockOptions{})
		c.fails(l.Unlock(c.ctx), backend.LockLost, c.key("k"))
		require.Equal(c, next.Session(), c.get("k").Session, "an old Unlock released another holder's lock")
		require.NoError(c, next.Unlock(c.ctx))
	}},
	{"Lock waits until the key is free", func(c *check) {
		first := c.lock("k", backend.LockOptions{Value: []byte("first")})
		taken := c.lockAsync(c.ctx, "k", backend.LockOptions{Value: []byte("second")})
		c.requireWaiting(taken)
		require.Equal(c, "first", string(c.get("k").Value))
		require.NoError(c, first.Unlock(c.ctx))
		second := c.requireAcquired(taken)
		require.Greater(c, second.Token(), first.Token())
		require.Equal(c, second.Session(), c.get("k").Session)
		require.NoError(c, second.Unlock(c.ctx))
	}},
	{"a lock has one holder at a time, and tokens increase", func(c *check) {
		const crowd, turns = 8, 5
		var inside atomic.Int32
		var newest atomic.Uint64
		c.parallel(crowd, func(w int) error {
			for range turns {
				l, err := c.b.(backend.Locker).Lock(c.ctx, backend.LockOptions{Key: c.key("k")})
				if err != nil {
					return err
				}
				others, last := inside.Add(1)-1, newest.Swap(l.Token())
				_, err = c.b.Get(c.ctx, c.key("k"), backend.GetOptions{})
				if err == nil && others > 0 {
					err = fmt.Errorf("%d others hold the lock", others)
				}
				if err == nil && l.Token() <= last {
					err = fmt.Errorf("token %d comes after %d", l.Token(), last)
				}
				inside.Add(-1)
				// Unlock even after a failure, so that the other workers can finish.
				if err := errors.Join(err, l.Unlock(c.ctx)); err != nil {
					return err
				}
			}
			return nil
		})
		require.Equal(c, uint64(crowd*turns), c.get("k").LockIndex)
	}},
	{"Lock ends with its context and leaves nothing", func(c *check) {
		l := c.lock("k", backend.LockOptions{})
		before := len(c.liveSessions())
		ctx, cancel := context.WithCancel(c.ctx)
		taken := c.lockAsync(ctx, "k", backend.LockOptions{Own: backend.SessionOptions{Name: c.prefix}})
		c.requireWaiting(taken)
		cancel()
		c.fails(c.requireGaveUp(taken), backend.Canceled, "")
		short, cancel := context.WithTimeout(c.ctx, pollInterval)
		defer cancel()
		c.requireGaveUp(c.lockAsync(short, "k", backend.LockOptions{Own: backend.SessionOptions{Name: c.prefix}}))
		require.NoError(c, l.Unlock(c.ctx))
		c.eventually("the sessions of abandoned Lock calls are gone", func() bool {
			for _, s := range c.liveSessions() {
				if s.Name == c.prefix {
					return false
				}
			}
			return len(c.liveSessions()) < before
		})
		require.Empty(c, c.get("k").Session, "an abandoned Lock call holds the key")
		require.NoError(c, c.lock("k", backend.LockOptions{}).Unlock(c.ctx))
	}},
	{"a busy lock is reported as a conflict", func(c *check) {
		trier, ok := c.b.(backend.TryLocker)
		if !ok {
			return
		}
		opts := backend.LockOptions{Key: c.key("k"), Value: []byte("first"), Own: backend.SessionOptions{Name: c.prefix}}
		first, err := trier.TryLock(c.ctx, opts)
		require.NoError(c, err)
		require.Equal(c, first.Token(), c.get("k").LockToken)

		opts.Value = []byte("second")
		_, err = trier.TryLock(c.ctx, opts)
		c.fails(err, backend.Conflict, opts.Key)
		patience := pollInterval
		c.eventually("a Lock call that has seen the holder ends with Conflict at its deadline", func() bool {
			patience = min(2*patience, time.Second)
			ctx, cancel := context.WithTimeout(c.ctx, patience)
			defer cancel()
			return backend.CodeOf(c.requireGaveUp(c.lockAsync(ctx, "k", opts))) == backend.Conflict
		})
		require.Equal(c, "first", string(c.get("k").Value))
		c.unlock(first)

		second, err := trier.TryLock(c.ctx, opts)
		require.NoError(c, err)
		c.unlock(second)
		c.eventually("the sessions of the failed calls are gone", func() bool {
			return !slices.ContainsFunc(c.liveSessions(), func(s *backend.Session) bool { return s.Name == c.prefix })
		})
	}},
	{"a lock outlives the context under which it was taken", func(c *check) {
		ctx, cancel := context.WithCancel(c.ctx)
		l := c.requireAcquired(c.lockAsync(ctx, "k", backend.LockOptions{}))
		cancel()
		require.False(c, c.poll(10*pollInterval, func() bool { return isClosed(l.Lost()) }), "Lost is closed")
		require.Equal(c, l.Session(), c.get("k").Session)
		require.NoError(c, l.Unlock(c.ctx))
	}},
	{"Lost is closed when somebody else ends the lock", func(c *check) {
		for _, end := range []struct {
			name string
			do   func(l backend.Lock)
		}{
			{"destroys the session", func(l backend.Lock) { c.destroy(l.Session()) }},
			{"deletes the key", func(backend.Lock) { c.delete("k") }},
			{"pops the key", func(backend.Lock) {
				_, err := c.b.Pop(c.ctx, c.key("k"))
				require.NoError(c, err)
			}},
		} {
			for _, given := range []bool{true, false} {
				opts := backend.LockOptions{Own: backend.SessionOptions{LockDelay: backend.NoLockDelay}}
				if given {
					opts = backend.LockOptions{Session: c.session(backend.SessionOptions{LockDelay: backend.NoLockDelay}).ID}
				}
				l := c.lock("k", opts)
				c.put("k", "a plain write keeps the lock")
				require.False(c, isClosed(l.Lost()))
				end.do(l)
				c.requireLost(l)
				c.fails(l.Unlock(c.ctx), backend.LockLost, c.key("k"))
			}
		}
	}},
	{"Lock fails when its session ends while it waits", func(c *check) {
		l := c.lock("k", backend.LockOptions{})
		s := c.session(backend.SessionOptions{})
		taken := c.lockAsync(c.ctx, "k", backend.LockOptions{Session: s.ID})
		c.requireWaiting(taken)
		c.destroy(s.ID)
		c.fails(receive(c, "Lock ends", taken).err, backend.SessionInvalid, "")
		require.Equal(c, l.Session(), c.get("k").Session)
		require.NoError(c, l.Unlock(c.ctx))
		require.Empty(c, c.get("k").Session)
	}},
	{"Lock rejects invalid options", func(c *check) {
		s := c.session(backend.SessionOptions{})
		for _, tc := range []struct {
			opts backend.LockOptions
			code backend.Code
		}{
			{backend.LockOptions{}, backend.Invalid},
			{backend.LockOptions{Key: "/k"}, backend.Invalid},
			{backend.LockOptions{Key: c.key("k"), Value: make([]byte, c.b.Limits().MaxValueSize+1)}, backend.TooLarge},
			{backend.LockOptions{Key: c.key("k"), Own: backend.SessionOptions{TTL: time.Second}}, backend.Invalid},
			{backend.LockOptions{Key: c.key("k"), Session: s.ID, Own: backend.SessionOptions{TTL: time.Minute}}, backend.Invalid},
			{backend.LockOptions{Key: c.key("k"), Session: unknownSession}, backend.SessionInvalid},
		} {
			_, err := c.b.(backend.Locker).Lock(c.ctx, tc.opts)
			c.fails(err, tc.code, "")
		}
		c.missing("k")
	}},
}

var lockTimeCases = []testCase{
	{"a lock whose session expires is lost before another holds it", func(c *check) {
		s := c.session(backend.SessionOptions{TTL: ttl, LockDelay: backend.NoLockDelay})
		since := c.start()
		l := c.lock("k", backend.LockOptions{Session: s.ID})
		taken := c.lockAsync(c.ctx, "k", backend.LockOptions{})
		var early bool
		next := make(chan lockResult, 1)
		go func() { // Check Lost at the moment that the other caller acquires the lock.
			got := <-taken
			early = got.err == nil && !isClosed(l.Lost())
			next <- got
		}()
		c.elapse(ttl / 2)
		if e := c.get("k"); since.before(ttl) {
			require.Equal(c, s.ID, e.Session, "released after half the TTL")
		}
		c.elapse(ttl / 2)
		c.due("Lost is closed", func() bool { return isClosed(l.Lost()) })
		second := c.requireAcquired(next)
		require.False(c, early, "another held the lock before Lost was closed")
		require.Greater(c, second.Token(), l.Token())
		c.fails(l.Unlock(c.ctx), backend.LockLost, c.key("k"))
		require.NoError(c, second.Unlock(c.ctx))
	}},
	{"within the lock delay Lost is closed before another holds the lock", func(c *check) {
		const delay = 4 * time.Second
		l := c.lock("k", backend.LockOptions{Own: backend.SessionOptions{LockDelay: delay}})
		taken := c.lockAsync(c.ctx, "k", backend.LockOptions{})
		since := c.start()
		c.destroy(l.Session())
		c.elapse(delay / 2)
		c.requireLost(l)
		if since.before(delay) {
			c.requireWaiting(taken)
		}
		c.elapse(delay / 2)
		if c.opts.Advance != nil {
			c.elapse(c.opts.Patience)
		}
		second := c.requireAcquired(taken)
		require.Greater(c, second.Token(), l.Token())
		require.NoError(c, second.Unlock(c.ctx))
	}},
	{"Lock keeps a session of its own alive", func(c *check) {
		c.retryIfStalled(func(name string) error {
			l := c.lock(name, backend.LockOptions{Own: backend.SessionOptions{TTL: ttl, LockDelay: backend.NoLockDelay}})
			taken := c.lockAsync(c.ctx, name, backend.LockOptions{Own: backend.SessionOptions{TTL: ttl}})
			c.requireWaiting(taken) // The waiter needs a moment to set up its session before time passes.
			for n := range 5 {
				c.elapse(ttl / 2)
				if e := c.get(name); isClosed(l.Lost()) || e == nil || e.Session != l.Session() {
					_ = l.Unlock(c.ctx) // This reports that the lock is lost.
					return errors.Join(fmt.Errorf("the lock is lost after %v", time.Duration(n+1)*ttl/2), c.requireAcquired(taken).Unlock(c.ctx))
				}
			}
			c.requireWaiting(taken)
			require.NoError(c, l.Unlock(c.ctx))
			require.NoError(c, c.requireAcquired(taken).Unlock(c.ctx), "the one that waited")
			return nil
		})
	}},
	{"a lock is held for as long as its given session is renewed", func(c *check) {
		c.retryIfStalled(func(name string) error {
			s := c.session(backend.SessionOptions{TTL: ttl, LockDelay: backend.NoLockDelay})
			l := c.lock(name, backend.LockOptions{Session: s.ID})
			for range 4 {
				c.elapse(ttl / 2)
				if err := c.renew(s.ID); err != nil || isClosed(l.Lost()) {
					_ = l.Unlock(c.ctx)
					return fmt.Errorf("the lock or its session (%v) is lost, although the session was renewed after half its TTL", err)
				}
			}
			c.elapse(ttl)
			c.due("Lost is closed", func() bool { return isClosed(l.Lost()) })
			return nil
		})
	}},
}

// lock acquires a lock that is free.
func (c *check) lock(name string, opts backend.LockOptions) backend.Lock {
	c.Helper()
	return c.requireAcquired(c.lockAsync(c.ctx, name, opts))
}

// A lockResult is the result of a Lock call.
type lockResult struct {
	lock backend.Lock
	err  error
}

// lockAsync calls Lock in the background.
func (c *check) lockAsync(ctx context.Context, name string, opts backend.LockOptions) <-chan lockResult {
	opts.Key = c.key(name)
	taken := make(chan lockResult, 1)
	go func() {
		l, err := c.b.(backend.Locker).Lock(ctx, opts)
		taken <- lockResult{l, err}
	}()
	return taken
}

// requireAcquired requires that the Lock call succeeds.
func (c *check) requireAcquired(taken <-chan lockResult) backend.Lock {
	c.Helper()
	got := receive(c, "Lock takes the lock", taken)
	require.NoError(c, got.err)
	require.NotNil(c, got.lock)
	return got.lock
}

// requireWaiting requires that the Lock call is still blocked after a short while.
func (c *check) requireWaiting(taken <-chan lockResult) {
	c.Helper()
	require.False(c, c.poll(10*pollInterval, func() bool { return len(taken) > 0 }), "Lock does not wait")
}

// requireGaveUp returns the error of a Lock call whose context has ended while another session held the key. The code is
// Canceled or NoQuorum if the call has not got far enough to find that out.
func (c *check) requireGaveUp(taken <-chan lockResult) error {
	c.Helper()
	err := receive(c, "Lock ends", taken).err
	switch code := backend.CodeOf(err); {
	case code == backend.NoQuorum:
		require.ErrorIs(c, err, context.DeadlineExceeded)
	case code != backend.Conflict:
		c.fails(err, backend.Canceled, "")
	}
	return err
}

// requireLost requires that l is lost.
func (c *check) requireLost(l backend.Lock) {
	c.Helper()
	receive(c, "Lost is closed", l.Lost())
}
