package invalidation

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

const (
	// MaxReminders is how often a changed key is named if the host should reload it but does not. One
	// reminder is needed for each level of namespaces that OpenBao has yet to load.
	MaxReminders = 16
	// dropTime is the least time that a host gets to drop keys before it takes over, and maxReloadWait the most
	// that it gets to reload one of its core keys.
	dropTime      = 100 * time.Millisecond
	maxReloadWait = 2 * time.Second
)

// errNotReloaded is the cause of an outage that is due to an overdue reminder.
var errNotReloaded = errors.New("this server has not reloaded a changed identity yet")

// A reminder stands for a changed key that the host has yet to reload.
type reminder struct {
	// since is a time before the change, and named is when the key was first named.
	since, named time.Time
	// left is how often the key will still be named.
	left int
	// authorizes is set if the host holds an old version that grants access.
	authorizes bool
}

// expectReload adds a reminder, before the key leaves v.cached. The caller holds v.mu.
func (v *invalidator) expectReload(key string) {
	r := v.reminders[key]
	if r == nil {
		r = &reminder{since: v.confirmed, named: time.Now(), authorizes: v.cached.has(key) && v.host.Authorizes(key)}
		v.reminders[key] = r
	}
	r.left = MaxReminders
}

// reloaded records that the host has read the current version of a key. The caller holds v.mu.
func (v *invalidator) reloaded(key string) {
	if r := v.reminders[key]; r != nil {
		delete(v.reminders, key)
		if v.reloading.IsZero() || r.named.Before(v.reloading) {
			v.reloading = r.named
		}
	}
}

// applied returns the time before which the host has been given all changes, and has reloaded those that affect
// access. The caller holds v.mu.
func (v *invalidator) applied() time.Time {
	t := v.confirmed
	for _, r := range v.reminders {
		if r.authorizes && r.since.Before(t) {
			t = r.since
		}
	}
	return t
}

// remind queues the keys that the host should have reloaded by now. A host that is still working on keys of the
// same age is slow rather than forgetful, and naming them again would only add to its work.
func (v *invalidator) remind() {
	ignored := v.ignored()
	v.mu.Lock()
	defer v.mu.Unlock()
	if ignored {
		clear(v.reminders)
	}
	reloading := v.reloading
	v.reloading = time.Time{}
	if mirror.Lag(v.confirmed) >= mirror.MaxLag { // The reload could fail.
		return
	}
	for key, r := range v.reminders {
		if !reloading.IsZero() && reloading.Sub(r.named) < FlushInterval || time.Since(r.named) < FlushInterval {
			continue
		}
		v.queue(key, true)
		r.left--
		// A host ignores the keys of a namespace that is sealed or gone. That cannot happen to the root namespace.
		if r.left <= 0 && (!r.authorizes || strings.HasPrefix(key, hostkeys.Namespaces)) {
			delete(v.reminders, key)
		}
	}
}

// awaitDropped waits until the host should have dropped the keys that have been named. OpenBao does that in the
// background, and stops when it takes over. It takes up the core keys without regard to its backlog.
func (v *invalidator) awaitDropped(ctx context.Context) {
	for began, waiting := time.Now(), true; waiting && ctx.Err() == nil; {
		v.mu.Lock()
		waiting = len(v.pending) > 0 || v.flushing || v.backlog() > 0
		for key, r := range v.reminders {
			waiting = waiting || strings.HasPrefix(key, hostkeys.Core) && time.Since(r.named) < maxReloadWait
		}
		v.mu.Unlock()
		if waiting = waiting && time.Since(began) < mirror.MaxLag; waiting {
			v.flushSoon()
			_ = sleep.For(ctx, FirstNudge)
		}
	}
	_ = sleep.For(ctx, dropTime)
}
