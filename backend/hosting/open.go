package hosting

import (
	"context"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
	"github.com/chord-plugin/chord-plugin/internal/invalidation"
	"github.com/chord-plugin/chord-plugin/internal/mirror"
	"github.com/chord-plugin/chord-plugin/plugin"
)

const (
	// openTimeout is the time allowed, in addition to plugin_start_timeout, for configuring a plugin, which
	// opens the data directory.
	openTimeout = 2 * time.Minute
	// minRestartDelay and maxRestartDelay bound the exponential backoff between attempts to restart a dead
	// plugin.
	minRestartDelay = time.Second
	maxRestartDelay = 30 * time.Second
	// ringPollInterval is how often a restarted plugin is polled until it knows its ring.
	ringPollInterval = 100 * time.Millisecond
)

// openStores counts the stores in this process that Open has opened and that are not closed yet.
var openStores atomic.Int64

// A Store wraps a backend for use by a host. It gives every operation a timeout and restarts the plugin or
// the embedded node if it dies. If the new one is in a different ring, the Store refuses to use it, because the
// host's data is not there. A Store is safe for concurrent use.
type Store struct {
	stanza       *stanza
	log          hclog.Logger
	capabilities backend.Capability
	limits       backend.Limits
	// restarts is set if the backend is a plugin or an embedded node, which is restarted when it dies.
	restarts bool
	// counted is set if openStores includes this store. warnOnce lets the first lock check for other
	// stores.
	counted  bool
	warnOnce sync.Once
	// ringKnown is set once ring is known, or if the backend is never asked for its ring.
	ringKnown atomic.Bool
	// ringQuery is a semaphore that is held while a caller queries the ring ID.
	ringQuery chan struct{}
	// closeCtx is canceled by Close.
	closeCtx context.Context
	end      context.CancelFunc
	// running tracks the store's goroutines.
	running sync.WaitGroup
	// observer is nil unless the host has called Follow or FollowAsStandby. That can happen during a read.
	observer atomic.Pointer[invalidation.Observer]
	// writes knows the writes in progress; see InterceptWrites.
	writes writeTracker
	// mirror is nil unless the host has called ReadLocally. term is then the current term, or the last one if its
	// lock was lost.
	mirror atomic.Pointer[mirror.Mirror]
	term   atomic.Pointer[term]
	// standbyReadsOnce lets StandbyReads warn once.
	standbyReadsOnce sync.Once
	// raisingFence is held while a new holder raises its fence, so that a write which that fence rejects finds it.
	raisingFence chanlock.Mutex
	// idleToken is the token of the idle fence, or 0 until the store has committed itself to one; see unlocked.go.
	idleToken atomic.Uint64
	// refusedInTerm is the lock index of the holder that has kept the store from writing, or 0. raisingFence guards it.
	refusedInTerm uint64
	// lockFoundFree is when a write last found no other holder of the active server's lock. lockValue is the value
	// with which this server has last asked for that lock. Both are nil at first.
	lockFoundFree atomic.Pointer[time.Time]
	lockValue     atomic.Pointer[string]
	keyring       keyringGuard
	migration     migration

	mu sync.Mutex
	// current is nil while the plugin is restarting. changed is closed when current changes.
	current backend.Backend
	changed chan struct{}
	// ring is the ID of the ring that holds the host's data. wrongRing is the ID of a different ring in
	// which a restarted plugin was found, which disables the store permanently. Both start out empty.
	ring, wrongRing string
	// fence is the fence that every write carries. registered is set if the host chose it.
	fence      backend.Fence
	registered bool
}

// Open opens the backend that a storage stanza describes. The stanza may contain the keys that Keys returns
// and any setting of the node. Open returns once the node is listening, and operations wait until there is
// a ring.
//
// An invalid stanza fails with backend.Invalid, before anything is written. Open checks its own keys, and then
// the node checks the rest. Each lists every problem, and suggests the closest match for an unknown key.
//
// The plugin inherits none of the host's environment, except what it needs to reach a bucket in snapshot_dir.
// The logger may be nil.
func Open(config map[string]string, logger hclog.Logger) (*Store, error) {
	st, err := parse(config, false)
	if err != nil {
		return nil, err
	}
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	if st.inMemory() {
		logger.Warn("memory is true: the node stores nothing on disk, so data that no other member holds is lost when its process exits")
	}
	st.plugin.Logger = logger
	st.plugin.Env = pluginEnviron(st.plugin.Configuration, os.Environ())
	b, err := st.start(context.Background())
	if err != nil {
		return nil, err
	}
	if err := st.checkSessionTTL(b); err != nil {
		_ = b.Close() // The earlier error takes precedence.
		return nil, err
	}
	s := newStore(st, b, logger).markOpen()
	s.restarts = true
	client, isPlugin := b.(*plugin.Client)
	s.ringKnown.Store(isPlugin && !slices.Contains(client.Info().Capabilities, "admin"))
	s.running.Go(func() { s.supervise(b) })
	return s, nil
}

// New returns a store over a backend that is already open. The configuration may contain those keys from
// Keys that do not concern opening a backend. Closing the store closes the backend.
func New(b backend.Backend, config map[string]string, logger hclog.Logger) (*Store, error) {
	embedded := map[string]string{"mode": string(ModeEmbedded)}
	for name, value := range config {
		embedded[name] = value
	}
	st, err := parse(embedded, true)
	if err != nil {
		return nil, err
	}
	for name := range st.plugin.Configuration {
		return nil, backend.Errorf(backend.Invalid, "", "%s: the backend is already open; omit the settings of the node", name)
	}
	if err := st.checkSessionTTL(b); err != nil {
		return nil, err
	}
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	return newStore(st, b, logger), nil
}

func newStore(st *stanza, b backend.Backend, logger hclog.Logger) *Store {
	s := &Store{stanza: st, log: logger, capabilities: backend.CapabilitiesOf(b), limits: b.Limits(), current: b, changed: make(chan struct{}), ringQuery: make(chan struct{}, 1)}
	if !st.given["lock_delay"] && !s.capabilities.Has(backend.CanFence) {
		st.lockDelay = backend.DefaultLockDelay
	}
	s.ringKnown.Store(true)
	s.closeCtx, s.end = context.WithCancel(context.Background())
	return s
}

// markOpen adds a new store to openStores.
func (s *Store) markOpen() *Store {
	s.counted = true
	openStores.Add(1)
	return s
}

// supervised is a backend that a Store restarts: a plugin, or an embedded node, which is treated like one.
type supervised interface {
	backend.Backend
	Status(context.Context) (*backend.Status, error)
	// Done is closed when the backend has stopped.
	Done() <-chan struct{}
}

// subject names the supervised backend in messages.
func (st *stanza) subject() string {
	if st.mode == ModeEmbedded {
		return "the embedded node"
	}
	return "the storage plugin"
}

// logFields identifies b in the log.
func logFields(b supervised) []any {
	if c, ok := b.(*plugin.Client); ok {
		return []any{"pid", c.PID()}
	}
	return nil
}

// start starts the plugin or the embedded node.
func (st *stanza) start(ctx context.Context) (supervised, error) {
	if st.mode == ModeEmbedded {
		return openEmbedded(st.plugin.Configuration, st.plugin.Logger)
	}
	ctx, cancel := context.WithTimeout(ctx, st.plugin.StartTimeout+openTimeout)
	defer cancel()
	client, err := plugin.Open(ctx, st.plugin)
	if backend.CodeOf(err) == backend.Invalid {
		return nil, conftext.RedactError(err) // The plugin may quote a misplaced secret.
	}
	if err != nil {
		return nil, err
	}
	return client, nil
}

// supervise restarts the plugin whenever it dies. It backs off if the plugin keeps dying soon after it
// starts.
func (s *Store) supervise(c supervised) {
	pause := time.Duration(0)
	for {
		began := time.Now()
		select {
		case <-c.Done():
		case <-s.closeCtx.Done():
			return
		}
		if node, ok := c.(interface{ Left() bool }); ok && node.Left() {
			return // A restart would undo the leave. A plugin keeps running after one.
		}
		if !s.setBackend(nil) {
			return // Close ended the plugin.
		}
		s.log.Error(s.stanza.subject()+" has died and is being restarted; its locks are lost", logFields(c)...)
		if s.stanza.mode == ModeEmbedded {
			_ = c.Close() // This ends its locks and frees its directory and ports. It has logged why it failed.
		}
		if time.Since(began) > maxRestartDelay {
			pause = 0
		}
		if c, pause = s.restart(pause); c == nil {
			return
		}
		if !s.setBackend(c) {
			_ = c.Close() // The store was closed in the meantime.
			return
		}
		s.log.Info(s.stanza.subject()+" was restarted", logFields(c)...)
	}
}

// restart starts the plugin after a delay, retrying until it succeeds, and returns the delay for the next
// restart. It returns a nil client if the store is closed or the plugin is in a different ring.
func (s *Store) restart(pause time.Duration) (supervised, time.Duration) {
	for {
		_ = sleep.For(s.closeCtx, pause)
		pause = min(max(2*pause, minRestartDelay), maxRestartDelay)
		c, err := s.stanza.start(s.closeCtx)
		if err == nil {
			if err = s.awaitRejoin(c); err == nil {
				return c, pause
			}
			_ = c.Close() // The earlier error takes precedence.
		}
		s.mu.Lock()
		ended := s.closeCtx.Err() != nil || s.wrongRing != ""
		s.mu.Unlock()
		if ended {
			return nil, 0
		}
		s.log.Error(s.stanza.subject()+" failed to start", "error", err, "next_attempt_in", pause)
	}
}

// setBackend makes operations use b, or wait if b is nil. It returns false if the store is closed.
func (s *Store) setBackend(b backend.Backend) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closeCtx.Err() != nil {
		return false
	}
	s.current = b
	close(s.changed)
	s.changed = make(chan struct{})
	return true
}

// withBackend calls f with the current backend and a context that has a deadline. If a plugin dies before
// it answers a read or receives a write, the call fails with Closed, and withBackend retries f on the
// restarted plugin.
func withBackend[T any](ctx context.Context, s *Store, key string, f func(context.Context, backend.Backend) (T, error)) (T, error) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	return withBackendNoTimeout(ctx, s, key, f)
}

// withBackendNoTimeout is like withBackend, for calls that may block indefinitely.
func withBackendNoTimeout[T any](ctx context.Context, s *Store, key string, f func(context.Context, backend.Backend) (T, error)) (T, error) {
	var dead backend.Backend
	for {
		b, err := s.awaitBackend(ctx, key, dead)
		if err != nil {
			var none T
			return none, err
		}
		v, err := f(ctx, b)
		if err == nil {
			err = s.recordRing(ctx, key, b)
		}
		if !s.restarts || backend.CodeOf(err) != backend.Closed {
			return v, backend.WithContextError(ctx, err)
		}
		dead = b
	}
}

// awaitBackend returns the current backend, waiting while the plugin restarts. It never returns dead, which
// may be nil.
func (s *Store) awaitBackend(ctx context.Context, key string, dead backend.Backend) (backend.Backend, error) {
	for {
		s.mu.Lock()
		b, changed := s.current, s.changed
		var other error
		if s.wrongRing != "" {
			other = s.wrongRingError(key)
		}
		s.mu.Unlock()
		switch {
		case s.closeCtx.Err() != nil:
			return nil, backend.Errorf(backend.Closed, key, "the storage was closed; open it again")
		case other != nil:
			return nil, other
		case b != nil && b != dead:
			return b, nil
		}
		select {
		case <-changed:
		case <-s.closeCtx.Done():
		case <-ctx.Done():
			return nil, backend.Errorf(backend.NotReady, key,
				"%s has died, and its replacement has not started or has not found its ring yet: %w",
				s.stanza.subject(), ctx.Err())
		}
	}
}

// spawn runs f in a goroutine that Close cancels and waits for. It does nothing if the store is closed.
func (s *Store) spawn(f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closeCtx.Err() == nil {
		s.running.Go(func() { f(s.closeCtx) })
	}
}

// withTimeout applies the stanza's timeout to ctx unless ctx already has a deadline.
func (s *Store) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, s.stanza.timeout)
}

// Capabilities returns the capabilities of the backend.
func (s *Store) Capabilities() backend.Capability { return s.capabilities }

// HAEnabled returns the value of the stanza key ha_enabled.
func (s *Store) HAEnabled() bool { return s.stanza.haEnabled }

// Close closes the backend and ends the plugin's process. It is not an error to close twice, or to close
// after the plugin has died.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.counted && s.closeCtx.Err() == nil {
		openStores.Add(-1)
	}
	s.end()
	b := s.current
	s.current = nil
	s.mu.Unlock()
	var err error
	if b != nil {
		if err = b.Close(); s.restarts && backend.CodeOf(err) == backend.Closed {
			err = nil
		}
	}
	s.running.Wait()
	return err
}
