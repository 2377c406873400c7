package watch

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
)

// A follower gets a cursor, has its targets read in full, and from then on passes them the keys that the change
// feed reports. The feed is complete, so neither a silent member nor a ring change calls for another full read.
//
// While there are few targets, each has its own follower, so that writes to other keys cost nothing. Beyond
// that, one follower serves them all, and a target costs neither a goroutine nor a cursor.

const (
	// maxFollowers is the number of targets up to which each has its own follower.
	maxFollowers = 64
	// batchDelay is the pause after the feed has reported keys, so that under load one call carries many.
	batchDelay = 5 * time.Millisecond
)

// A scope is the part of the key space that a follower covers.
type scope struct {
	targetName
	// shared means that the follower serves every target under the prefix, and not only the prefix itself.
	shared bool
}

// A follower follows the change feed for one scope.
type follower struct {
	stop context.CancelFunc
	// started is set once it has had a cursor.
	started atomic.Bool
}

// scopes returns the scopes that cover all targets.
func (w *Watcher) scopes() []scope {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.shared {
		return []scope{{targetName{w.commonPrefix, true}, true}}
	}
	scopes := make([]scope, 0, len(w.targets))
	for name := range w.targets {
		scopes = append(scopes, scope{targetName: name})
	}
	return scopes
}

// cover extends the scopes to a target that has just been added. The caller must hold w.mu.
func (w *Watcher) cover(name string) {
	switch {
	case w.shared:
		common := commonPrefix(w.commonPrefix, name)
		if common == w.commonPrefix {
			return
		}
		w.commonPrefix = common
	case len(w.targets) > maxFollowers:
		w.shared, w.commonPrefix = true, name
		for other := range w.targets {
			w.commonPrefix = commonPrefix(w.commonPrefix, other.name)
		}
	}
	w.Wake()
}

func commonPrefix(a, b string) string {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

// updateFollowers starts a follower for each scope that has none, and reports whether all of them have started.
// Until then it keeps the followers that they replace, because a first cursor takes a scan of the scope.
func (w *Watcher) updateFollowers(scopes []scope) (started bool) {
	started = true
	for _, s := range scopes {
		f := w.followers[s]
		if f == nil {
			ctx, stop := context.WithCancel(w.core.Context())
			f = &follower{stop: stop}
			w.followers[s] = f
			w.core.Go(func() { w.follow(ctx, s, f) })
		}
		started = started && f.started.Load()
	}
	maps.DeleteFunc(w.followers, func(s scope, f *follower) bool {
		if slices.Contains(scopes, s) || !started && f.started.Load() {
			return false
		}
		f.stop()
		return true
	})
	return started
}

// follow runs a follower until ctx ends.
func (w *Watcher) follow(ctx context.Context, s scope, f *follower) {
	reader := w.feed.NewReader(s.name, !s.prefix)
	defer reader.Stop()
	for ctx.Err() == nil {
		batch, err := reader.Next(ctx)
		switch {
		case err != nil:
			w.core.Log.Trace("a watch cannot read the change feed", "scope", s.name, "error", err)
			_ = core.Sleep(ctx, rereadDelay) // the loop checks ctx
			continue
		case batch.First:
			w.rereadScope(s)
			f.started.Store(true)
			w.Wake()
		case s.shared:
			w.rereadKeys(batch.Keys)
		default:
			w.rereadKeysOf(s.targetName, batch.Keys)
		}
		if batch.More {
			continue
		}
		if len(batch.Keys) > 0 {
			_ = core.Sleep(ctx, batchDelay)
		}
		woken := make(chan struct{})
		reader.Notify(func() { close(woken) })
		select {
		case <-woken:
		case <-ctx.Done():
		}
	}
}
