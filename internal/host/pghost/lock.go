package pghost

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// The hosts' intervals, and the TTL that they ask for.
const (
	PollInterval  = time.Second
	RenewInterval = 5 * time.Second
	ttlSeconds    = 15
)

// ErrNotHolder is the error of a write whose check finds that the registered lock is gone.
var ErrNotHolder = errors.New("the registered lock is not held")

// A Lock is one identity's attempt to hold a key.
type Lock struct {
	h                    *Host
	identity, key, value string

	mu sync.Mutex
	// stop is nil until the lock has been acquired. Closing it ends the renewals.
	stop chan struct{}
}

// NewLock returns a lock that is not held yet.
func (h *Host) NewLock(key, value string) *Lock {
	return &Lock{h: h, identity: rand.Text(), key: key, value: value}
}

// Try asks for the lock once.
func (l *Lock) Try(ctx context.Context) (bool, error) { return l.send(ctx, hostsql.Acquire) }

// Renew renews the lock once.
func (l *Lock) Renew(ctx context.Context) (bool, error) { return l.send(ctx, hostsql.Renew) }

func (l *Lock) send(ctx context.Context, statement string) (bool, error) {
	if l.h.cockroach {
		return l.h.exec(ctx, hostsql.CockroachAcquireOrRenew, l.identity, l.key, l.value, fmt.Sprint(ttlSeconds, " seconds"))
	}
	if l.h.product == hostsql.Vault {
		statement = hostsql.AcquireOrRenew
	}
	return l.h.exec(ctx, statement, l.identity, l.key, l.value, ttlSeconds)
}

// Lock asks until it has the lock, and returns a channel that is closed once a renewal has failed or the lock is
// unlocked. It returns nil if a request fails or ctx ends.
func (l *Lock) Lock(ctx context.Context) (lost <-chan struct{}, err error) {
	poll := time.NewTicker(PollInterval)
	defer poll.Stop()
	for won := false; !won; {
		select {
		case <-poll.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if won, err = l.Try(ctx); err != nil {
			return nil, err
		}
	}
	stop, ended := make(chan struct{}), make(chan struct{})
	l.mu.Lock()
	l.stop = stop
	l.mu.Unlock()
	go func() {
		defer close(ended)
		l.keepRenewing(stop)
	}()
	return ended, nil
}

func (l *Lock) keepRenewing(stop <-chan struct{}) {
	renewal := time.NewTicker(RenewInterval)
	defer renewal.Stop()
	for held := true; held; {
		select {
		case <-renewal.C:
		case <-stop:
			return
		}
		held, _ = l.Renew(context.Background()) // After an error, a host steps down too.
	}
}

// Unlock stops the renewals, and releases the lock.
func (l *Lock) Unlock(ctx context.Context) error {
	l.mu.Lock()
	if l.stop != nil {
		close(l.stop)
		l.stop = nil
	}
	l.mu.Unlock()
	if l.h.cockroach {
		_, err := l.h.exec(ctx, hostsql.CockroachUnlock, l.key)
		return err
	}
	_, err := l.h.exec(ctx, hostsql.Unlock, l.identity, l.key)
	return err
}

// Value reports whether anybody holds the lock, and returns the holder's value.
func (l *Lock) Value(ctx context.Context) (held bool, value string, err error) {
	statement := hostsql.LockValue
	if l.h.cockroach {
		statement = hostsql.CockroachLockValue
	}
	values, err := column[string](ctx, l.h.Storage, statement, l.key)
	if len(values) == 0 || err != nil {
		return false, "", err
	}
	return true, values[0], nil
}

// IsHeld reports whether this identity holds the lock. Only OpenBao asks that.
func (l *Lock) IsHeld(ctx context.Context) (bool, error) {
	counts, err := column[int](ctx, l.h.Storage, hostsql.CheckLock, l.identity, l.key, l.value)
	return err == nil && counts[0] == 1, err
}

// Register makes each later write check a lock first, as OpenBao does. With nil, writes check nothing, as in Vault.
func (h *Host) Register(l *Lock) { h.registered.Store(l) }

func (h *Host) checkRegistered(ctx context.Context) error {
	l := h.registered.Load()
	if l == nil {
		return nil
	}
	held, err := l.IsHeld(ctx)
	if !held {
		return errors.Join(ErrNotHolder, err)
	}
	return nil
}
