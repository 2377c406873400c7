package locking

import (
	"context"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A lock is an acquired lock.
type lock struct {
	k   *Keeper
	s   *session
	key string
	// own is set if the session ends with the lock.
	own   bool
	token atomic.Uint64
	// renewed is set once the key may have a newer token of this acquisition.
	renewed atomic.Bool
	// unlocking is the release that has begun, or nil.
	unlocking atomic.Pointer[unlocking]
	// index is the modify index that the key had when it was locked.
	index uint64
	lost  chan struct{}
	// loss is set, under the keeper's mu, before lost is closed.
	loss loss
	// ctx is canceled when the lock is lost.
	ctx    context.Context
	cancel context.CancelFunc
}

// hold returns the lock that w acquired, where e is the key's entry. It returns nil if the session may have
// ended since.
func (k *Keeper) hold(w *waiter, e *backend.Entry) *lock {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed || k.overdue(w.s) {
		return nil
	}
	l := &lock{k: k, s: w.s, key: w.key, own: w.own, index: e.ModifyIndex, lost: make(chan struct{})}
	l.token.Store(e.LockToken)
	l.ctx, l.cancel = context.WithCancel(k.ctx)
	w.s.locks[l] = struct{}{}
	k.running.Go(l.watch)
	return l
}

// lose marks l as lost if it is held. The caller holds mu.
func (k *Keeper) lose(l *lock, why loss) {
	if _, held := l.s.locks[l]; held {
		// A process that was paused may notice the consequences of an expiry before its timer fires.
		if l.loss = why; k.expired(l.s) {
			l.loss = lossOfExpiry(l.s)
		}
		delete(l.s.locks, l)
		close(l.lost)
		l.cancel()
		k.leave(l.s, l.own)
	}
}

// watch monitors the key for as long as the lock is held.
func (l *lock) watch() {
	p := newBackoff(l.k.clock)
	defer p.end()
	for after := l.index; l.held(); {
		p.start()
		_, watched := l.k.store.Watch(l.ctx, backend.WatchQuery{Key: l.key, After: after})
		e, err := l.k.store.Get(l.ctx, l.key, backend.GetOptions{})
		switch {
		case backend.CodeOf(err) == backend.Closed:
			l.markLost(lossClosed)
			return
		case err == nil && !l.holds(e):
			l.markLost(lossOfKey(e))
			return
		case err == nil:
			after = e.ModifyIndex
		}
		if err != nil || watched != nil { // Fall back to polling.
			p.wait(l.ctx)
		} else {
			p.reset()
		}
	}
}

// holds reports whether l holds the key whose entry is e.
func (l *lock) holds(e *backend.Entry) bool {
	return e != nil && (e.LockToken == l.Token() || l.renewed.Load() && e.Session == l.s.id)
}

// markLost marks every handle of this acquisition as lost. A session may lock a key twice.
func (l *lock) markLost(why loss) {
	l.k.mu.Lock()
	defer l.k.mu.Unlock()
	for other := range l.s.locks {
		if other.key == l.key && (other == l || other.Token() == l.Token()) {
			l.k.lose(other, why)
		}
	}
}

// held reports whether the lock is held as far as this process can tell.
func (l *lock) held() bool {
	l.k.mu.Lock()
	defer l.k.mu.Unlock()
	if l.k.overdue(l.s) {
		l.k.loseAll(l.s, lossEnded)
	}
	_, held := l.s.locks[l]
	return held
}

// Key, Session and Token implement backend.Lock.
func (l *lock) Key() string     { return l.key }
func (l *lock) Session() string { return l.s.id }
func (l *lock) Token() uint64   { return l.token.Load() }

// Lost returns the channel that is closed when the lock is no longer held.
func (l *lock) Lost() <-chan struct{} {
	l.held()
	return l.lost
}

// Value returns the value of the key if any session holds it.
func (l *lock) Value(ctx context.Context) (value []byte, held bool, err error) {
	return backend.LockValue(ctx, l.k.store, l.key)
}

func (l *lock) errLost() error {
	return backend.Errorf(backend.LockLost, l.key, "the lock is no longer held; acquire it again")
}
