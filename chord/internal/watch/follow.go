package watch

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/feed"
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
	// stallDelay is how long a follower may wait for a result of the feed before the node also polls the members.
	// The feed needs a quorum of every key, whereas a watch of one key needs only the quorum of that key.
	stallDelay = 5 * time.Second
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
	// stalled is set while it has been waiting for a result for longer than stallDelay.
	stalled atomic.Bool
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

// anyStalled reports whether a follower is stalled.
func (w *Watcher) anyStalled() bool {
	for _, f := range w.followers {
		if f.stalled.Load() {
			return true
		}
	}
	return false
}

// follow runs a follower until ctx ends.
func (w *Watcher) follow(ctx context.Context, s scope, f *follower) {
	reader := w.feed.NewReader(s.name, !s.prefix)
	defer reader.Stop()
	for ctx.Err() == nil {
		batch, err := w.nextBatch(ctx, s, f, reader)
		switch {
		case err != nil:
			return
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

// nextBatch calls the reader until it succeeds or ctx ends. If that takes long, it marks f as stalled meanwhile.
func (w *Watcher) nextBatch(ctx context.Context, s scope, f *follower, reader *feed.Reader) (feed.Batch, error) {
	marked := make(chan struct{})
	stall := time.AfterFunc(stallDelay, func() {
		defer close(marked)
		f.stalled.Store(true)
		w.Wake()
	})
	defer func() {
		if !stall.Stop() {
			<-marked
			f.stalled.Store(false)
			w.Wake()
		}
	}()
	for {
		batch, err := reader.Next(ctx)
		if err == nil {
			return batch, nil
		}
		w.core.Log.Trace("a watch cannot read the change feed", "scope", s.name, "error", err)
		if err := core.Sleep(ctx, rereadDelay); err != nil {
			return feed.Batch{}, err
		}
	}
}
