package invalidation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

const (
	// ReadProbeInterval is the time between two of the reads on which Standby.CanForward is based, and
	// ReadProbeTimeout bounds each of them.
	ReadProbeInterval = 500 * time.Millisecond
	ReadProbeTimeout  = 2 * time.Second
)

// A Standby implements hosting.Standby.
type Standby struct {
	v *invalidator
	// canForward is set if an outage has begun or is near, and the last read that probed the storage succeeded.
	canForward atomic.Bool
}

// FollowAsStandby implements hosting.Store.FollowAsStandby. loaded reports whether the mirror has nothing left to copy.
func (o *Observer) FollowAsStandby(host Host, m *mirror.Mirror, loaded func() bool) *Standby {
	v := o.add(host, true)
	b := &Standby{v: v}
	m.Follow(o)
	o.store.Go(b.probeReads)
	for {
		wasLoaded := loaded()
		ctx, cancel := context.WithTimeout(o.store.Context, mirror.MaxLag)
		started := v.awaitStart(ctx)
		cancel()
		if started || o.store.Context.Err() != nil || wasLoaded || !b.CanForward() || v.isFailing() {
			return b
		}
	}
}

// CanForward reports whether the storage answers reads in spite of an outage.
func (b *Standby) CanForward() bool { return b.canForward.Load() }

// probeReads keeps canForward up to date until ctx ends. It reads only during an outage and just before one, so
// that the first refused requests are forwarded too.
func (b *Standby) probeReads(ctx context.Context) {
	for ; ctx.Err() == nil; _ = sleep.For(ctx, ReadProbeInterval) {
		if b.v.currentFor(2*ReadProbeInterval) || b.v.ignored() {
			b.canForward.Store(false)
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, ReadProbeTimeout)
		_, err := b.v.s.Get(bounded, probePrefix+"key")
		cancel()
		b.canForward.Store(err == nil)
	}
}

// Get calls get, unless there is an outage, and cancels it when one begins.
func (b *Standby) Get(ctx context.Context, key string, get GetFunc) (*backend.Entry, error) {
	v := b.v
	if v.ignored() {
		return get(ctx, key)
	}
	following, ok := v.current()
	if !ok {
		return nil, b.refusal()
	}
	bounded, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(following, cancel)()
	e, err := get(bounded, key)
	if err != nil && following.Err() != nil {
		return nil, b.refusal()
	}
	return e, err
}

// IsCurrent reports whether the host may rely on its caches.
func (b *Standby) IsCurrent() bool {
	_, ok := b.v.current()
	return ok
}

// Check returns the error with which Get would refuse a request, or nil.
func (b *Standby) Check() error {
	if !b.IsCurrent() && !b.v.ignored() {
		return b.refusal()
	}
	return nil
}

// refusal returns the error of Get. Clients see it before they are authenticated, so it has no details.
func (b *Standby) refusal() error {
	return backend.Errorf(backend.NotReady, "", "this standby cannot tell whether its data is current; send the request to another server, and see this server's log")
}

func (o *Observer) eachStandby(f func(*invalidator)) {
	for _, v := range o.invalidators() {
		if v.standby {
			f(v)
		}
	}
}

// AwaitDropped waits until the standbys should have dropped the keys that have been named.
func (o *Observer) AwaitDropped(ctx context.Context) {
	o.eachStandby(func(v *invalidator) { v.awaitDropped(ctx) })
}

// Changed implements mirror.Listener.
func (o *Observer) Changed(ctx context.Context, keys []string) {
	o.eachStandby(func(v *invalidator) { v.Changed(ctx, keys) })
}

// Reset implements mirror.Listener.
func (o *Observer) Reset() (used bool) {
	o.eachStandby(func(v *invalidator) { used = v.Reset() || used })
	return used
}

// Confirm implements mirror.Listener.
func (o *Observer) Confirm(t time.Time) { o.eachStandby(func(v *invalidator) { v.Confirm(t) }) }

// Failed implements mirror.Listener.
func (o *Observer) Failed(err error) { o.eachStandby(func(v *invalidator) { v.Failed(err) }) }
