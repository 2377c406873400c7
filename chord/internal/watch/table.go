package watch

import (
	"strings"
	"time"
)

const (
	// targetLinger is how long a target is kept after its last watcher has left.
	targetLinger = 30 * time.Second
	// evictInterval is how often the node evicts such targets.
	evictInterval = 5 * time.Second
	// watchReaders is how many targets are read concurrently.
	watchReaders = 16
	// rereadDelay is the delay before a target is read again after a failed read, or after more than
	// dirtyLimit changes were reported during the read.
	rereadDelay = 200 * time.Millisecond
	// maxDirty limits the keys of a prefix that wait to be read individually. Beyond the limit the whole
	// prefix is read. For a large prefix the limit is 1/dirtyRatio of its keys, up to maxDirtyKeys, because
	// reading one key individually costs about as much as dirtyRatio keys in a listing.
	maxDirty     = 256
	dirtyRatio   = 16
	maxDirtyKeys = 20_000
)

// Wake makes the watcher check whether the ring or the set of targets has changed.
func (w *Watcher) Wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

// run keeps the followers in line with the targets, and evicts unused targets, until the node stops.
func (w *Watcher) run() {
	for range watchReaders {
		w.core.Go(w.readLoop)
	}
	tick := time.NewTicker(evictInterval)
	defer tick.Stop()
	defer w.stopTimers()
	for {
		select {
		case <-w.woken:
		case <-tick.C:
			w.evictUnused()
		case <-w.delayTimer.C:
			w.enqueueDelayed()
			continue
		case <-w.core.Context().Done():
			return
		}
		switch st, scopes := w.core.State(), w.scopes(); {
		case needsLegacyFeed(st):
			w.updateFollowers(nil)
			w.legacy.update(st, scopes)
		case w.updateFollowers(scopes) && !w.anyStalled():
			w.legacy.stop()
		case w.legacy.isPolling(), w.anyStalled(): // until the followers have taken over
			w.legacy.update(st, scopes)
		}
	}
}

func (w *Watcher) stopTimers() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delayTimer.Stop()
	for _, x := range w.targets {
		x.stopTimer()
	}
}

// evictUnused removes the targets that have had no watchers for targetLinger.
func (w *Watcher) evictUnused() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, x := range w.targets {
		if x.watchers == 0 && time.Since(x.left) > targetLinger {
			x.stopTimer()
			delete(w.targets, name)
		}
	}
	if len(w.targets) <= maxFollowers/2 { // with a margin, because each switch reads all targets again
		w.shared = false
	}
	w.updateGauges()
}

// rereadScope schedules a full read of the targets that a scope serves.
func (w *Watcher) rereadScope(s scope) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !s.shared {
		if x := w.targets[s.targetName]; x != nil {
			w.reread(x, "", true)
		}
		return
	}
	for _, x := range w.targets {
		if strings.HasPrefix(x.name, s.name) {
			w.reread(x, "", true)
		}
	}
}

// rereadKeysOf schedules reads of keys for one target.
func (w *Watcher) rereadKeysOf(name targetName, keys []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if x := w.targets[name]; x != nil {
		for _, key := range keys {
			w.reread(x, key, !x.prefix)
		}
	}
}

// rereadKeys schedules reads of keys for the targets that cover them.
func (w *Watcher) rereadKeys(keys []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range keys {
		if x := w.targets[targetName{key, false}]; x != nil {
			w.reread(x, "", true)
		}
		for i := 0; i <= len(key); i++ {
			if x := w.targets[targetName{key[:i], true}]; x != nil {
				w.reread(x, key, false)
			}
		}
	}
}

// reread schedules a read of one key of x, or of all of it. The caller must hold w.mu.
func (w *Watcher) reread(x *target, key string, whole bool) {
	if key != "" {
		x.reported++
	}
	if x.whole = x.whole || whole || len(x.dirty) >= x.dirtyLimit(); x.whole {
		x.dirty = nil
	} else {
		if x.dirty == nil {
			x.dirty = map[string]struct{}{}
		}
		x.dirty[key] = struct{}{}
	}
	w.enqueue(x)
}

// dirtyLimit returns how many keys of x may wait to be read individually.
func (x *target) dirtyLimit() int { return min(max(maxDirty, x.keys/dirtyRatio), maxDirtyKeys) }

// enqueue queues x for the next free reader. The caller must hold w.mu.
func (w *Watcher) enqueue(x *target) {
	if x.queued || x.busy || x.delayed {
		return // it will be checked again anyway
	}
	x.queued = true
	w.queue = append(w.queue, x)
	select {
	case w.work <- struct{}{}:
	default: // every reader is already about to check the queue
	}
}

// delayRead schedules a read of x after rereadDelay. The caller must hold w.mu.
func (w *Watcher) delayRead(x *target) {
	if len(w.delayed) == 0 {
		w.delayTimer.Reset(rereadDelay)
	}
	x.delayed = true
	w.delayed = append(w.delayed, x)
}

// enqueueDelayed queues the targets whose delay has ended.
func (w *Watcher) enqueueDelayed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.delayed {
		x.delayed = false
		w.enqueue(x)
	}
	w.delayed = nil
}
