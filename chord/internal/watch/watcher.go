package watch

import (
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	ReadCommitted(ctx context.Context, key string, stale bool) (register.Value, error)
}

// Lister is the part of list.Lister that this package uses.
type Lister interface {
	ReadStamps(ctx context.Context, prefix, after string) (*listing.Page, error)
}

// Feed is the part of feed.Feed that this package uses.
type Feed interface {
	NewReader(name string, exact bool) *feed.Reader
}

// Watcher serves a node's blocking reads.
type Watcher struct {
	core    *core.Core
	replica Replica
	list    Lister
	feed    Feed

	// woken signals that the ring or the scopes have changed, or that a follower has started, stalled or
	// resumed.
	woken chan struct{}
	// work holds a token for each reader that should check the queue.
	work chan struct{}
	// Only run uses followers.
	followers map[scope]*follower
	legacy    *legacyFeed

	mu      sync.Mutex
	watches int // calls in progress
	targets map[targetName]*target
	// shared is set while one follower of commonPrefix serves all targets.
	shared       bool
	commonPrefix string
	queue        []*target // waiting for a reader
	delayed      []*target // waiting for delayTimer
	delayTimer   *time.Timer
}

// New returns a watcher that watches nothing yet.
func New(c *core.Core, replica Replica, list Lister, changes Feed) *Watcher {
	w := &Watcher{
		core: c, replica: replica, list: list, feed: changes,
		woken: make(chan struct{}, 1), work: make(chan struct{}, watchReaders), followers: map[scope]*follower{},
		targets: map[targetName]*target{}, delayTimer: time.NewTimer(time.Hour),
	}
	w.legacy = newLegacyFeed(w)
	w.delayTimer.Stop()
	return w
}

// RegisterHandlers registers the watcher's RPC handler with the mesh.
func (w *Watcher) RegisterHandlers() { core.HandleCall(w.core, core.CallFeed, w.legacy.onFeed) }

// Start starts the goroutines that serve watches until the node stops.
func (w *Watcher) Start() { w.core.Go(w.run) }

// Calls returns how many calls of Watch are waiting.
func (w *Watcher) Calls() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.watches
}
