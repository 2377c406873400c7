package mirror

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxHold is how long a read waits for the round that gives the holder its view.
const maxHold = time.Second

// Storage is what a Mirror copies. Each method applies a timeout if its context has no deadline.
type Storage interface {
	backend.ChangeFeed
	Get(ctx context.Context, key string) (*backend.Entry, error)
	List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error)
	Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error)
}

// Config configures a Mirror.
type Config struct {
	Storage Storage
	Limits  backend.Limits
	// Timeout is the timeout that Storage applies.
	Timeout time.Duration
	// Memory is the limit in bytes beyond which entries move to scratch files in Dir. With 0, the mirror
	// copies nothing, and has no views.
	Memory int
	Dir    string
	Log    hclog.Logger
	// Go runs a function in a goroutine, and cancels its context when the storage is closed.
	Go func(func(context.Context))
}

// A Listener is a host that serves requests as a standby. One goroutine makes all calls.
type Listener interface {
	// Changed names keys once reads find their changes.
	Changed(ctx context.Context, keys []string)
	// Reset says that anything that the host has read may be out of date. It reports whether there was any read.
	Reset() (used bool)
	// Confirm says that all changes before t have been named.
	Confirm(t time.Time)
	// Failed gives the reason why a round has failed.
	Failed(err error)
}

// A Mirror is a host's copy of a storage. It copies nothing until Start. It is safe for concurrent use.
type Mirror struct {
	cfg   Config
	start sync.Once
	// wake ends the pause between two rounds.
	wake chan struct{}

	mu sync.Mutex
	role
	copyState   copyState
	viewState   viewState
	bypassState bypassState
	// draft is nil while the mirror has no cursor and no entries. view is what the last round has published.
	draft, view *View
	// asOf is when the round of the view began.
	asOf time.Time
	// unpublished are the keys in which a later view may differ from view.
	unpublished dirtyKeys
	// Rounds are numbered. begun is the last one that has begun, published the last whose changes the listener
	// knows, and wanted the last that somebody has waited for.
	begun, published, wanted uint64
	// progress is closed and replaced when a round ends.
	progress chan struct{}
	// interrupt ends a call of the feed that is waiting for a change.
	interrupt context.CancelFunc
	// err is the error of the last round.
	err error
	// bypassedAt is the last round in which a read went to the storage.
	bypassedAt uint64
	// writes are the writes in progress, oldest first. While a round reads or stores keys, touched collects the
	// keys of those that end.
	writes  []*Write
	touched map[string]bool
	// head is the end of the journal as a standby last read it.
	head head
	// diskBytes is the size of the scratch files.
	diskBytes uint64
}

// New returns a Mirror.
func New(cfg Config) *Mirror {
	return &Mirror{cfg: cfg, wake: make(chan struct{}, 1), progress: make(chan struct{}), interrupt: func() {}}
}

// Start begins to copy the storage. Later calls do nothing.
func (m *Mirror) Start() {
	m.start.Do(func() {
		if m.cfg.Memory == 0 {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.err = errors.ErrUnsupported
			return
		}
		m.cfg.Go((&copier{Mirror: m, pending: map[string]bool{}}).run)
		m.cfg.Go(m.report)
	})
}

// hurry asks for a new round without delay, and returns its number. The caller holds m.mu.
func (m *Mirror) hurry() uint64 {
	m.wanted = m.begun + 1
	m.interrupt()
	signal(m.wake)
	return m.wanted
}

// Follow makes the server a standby that reads views, whenever it does not hold the lock.
func (m *Mirror) Follow(l Listener) {
	defer m.Start()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.listener == nil && m.duty == direct {
		m.view, m.viewState = nil, missing // It may hold half of the holder's transaction.
		m.assume(standby)
	}
	m.listener = l
	m.hurry()
}

// Warm announces that the server wants the lock. It waits for as long as the first scan makes progress, so that
// a server that is ready to take over gets the lock first.
func (m *Mirror) Warm(ctx context.Context) {
	m.Start()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.duty == direct && m.listener != nil {
		if m.viewState != missing {
			m.viewState = withdrawn
		}
		m.assume(standby)
	}
	m.awaitRounds(ctx, func() bool { return m.copyState == loaded || m.err != nil })
}

// Lead begins a term, which lasts until ctx ends. The caller has raised the fence of the lock. It must call
// Resign before it lets the host read or write as anything but the holder.
func (m *Mirror) Lead(ctx context.Context, lock backend.Lock) {
	t := &term{lock: lock}
	m.mu.Lock()
	if m.listener != nil {
		t.journal = newJournal(m, lock)
	}
	m.term = t
	m.assume(takingOver)
	m.mu.Unlock()
	if t.journal != nil {
		m.cfg.Go(func(context.Context) { t.journal.run(ctx) })
	} else {
		m.cfg.Go(func(context.Context) { m.removeJournal(ctx, lock) })
	}
}

// Activate says that the host is about to act as the holder. If the term has no view yet, Activate returns
// false, and reads go directly to the storage until there is one.
func (m *Mirror) Activate() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.duty == takingOver {
		m.duty = active
	}
	return m.viewState == live
}

// Resign ends the term of lock, if it is the current one.
func (m *Mirror) Resign(lock backend.Lock) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.term == nil || m.term.lock.Session() != lock.Session() {
		return
	}
	m.term = nil
	if m.listener != nil {
		m.assume(standby)
	} else {
		m.assume(direct)
	}
}

// awaitRounds waits until done returns true or ctx ends. The caller holds m.mu, as does done.
func (m *Mirror) awaitRounds(ctx context.Context, done func() bool) {
	for !done() && ctx.Err() == nil {
		m.awaitRound(ctx)
	}
}

// awaitRound waits for the end of a round, and returns false if ctx ends first. The caller holds m.mu, which
// awaitRound releases while it waits.
func (m *Mirror) awaitRound(ctx context.Context) bool {
	progress := m.progress
	m.mu.Unlock()
	defer m.mu.Lock()
	select {
	case <-progress:
		return true
	case <-ctx.Done():
		return false
	}
}

// CatchUp waits until the view has every change from before the call, and the listener knows of them. It returns
// false if ctx ends first, or if the mirror is not running.
func (m *Mirror) CatchUp(ctx context.Context) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.begun == 0 || m.copyState == dropped {
		return false
	}
	want := m.hurry()
	m.awaitRounds(ctx, func() bool { return m.published >= want || m.copyState == dropped })
	return m.published >= want
}

// View returns what the host reads. If it returns nil, the caller reads from the storage, and then calls View
// again: a view that has appeared in the meantime takes precedence.
func (m *Mirror) View(ctx context.Context) *View {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bypassState == holding {
		ctx, cancel := context.WithTimeout(ctx, maxHold)
		defer cancel()
		ended := m.awaitRound(ctx)
		if !ended {
			m.stopHolding() // This read spoils the round.
		}
	}
	if m.readsView() {
		return m.view
	}
	m.bypassedAt = m.begun
	if m.bypassState == notBypassed {
		m.bypassState = bypassed
	}
	return nil
}

// Snapshot returns a view for a server that neither holds the lock nor is a standby, or nil. The view has all of
// the server's own writes. Snapshot waits up to patience for those of others.
func (m *Mirror) Snapshot(ctx context.Context, patience time.Duration) *View {
	m.Start()
	m.mu.Lock()
	defer m.mu.Unlock()
	unusable := func() bool { return m.duty != direct || m.err != nil }
	if unusable() {
		return nil
	}
	want := m.hurry()
	brief, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	m.awaitRounds(brief, func() bool { return unusable() || m.published >= want })
	m.awaitRounds(ctx, func() bool { return unusable() || m.viewState == live })
	if unusable() || m.viewState != live {
		return nil
	}
	return m.view
}

// Last returns the last view, which may be nil, and the time before which it has all changes.
func (m *Mirror) Last() (*View, time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.view, m.asOf
}

// Loaded reports whether the first scan has ended.
func (m *Mirror) Loaded() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.copyState == loaded
}

// Dropped returns the error for which the copy was discarded, or nil if there is a copy or one is being made.
func (m *Mirror) Dropped() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.copyState != dropped {
		return nil
	}
	return m.err
}

// Unled reports whether the server is a standby whose view shows no holder that keeps a journal.
func (m *Mirror) Unled() bool {
	m.mu.Lock()
	duty, view, head := m.duty, m.view, m.head
	m.mu.Unlock()
	if duty != standby || view == nil {
		return false
	}
	lock, _ := view.Get(head.lock.Key) // An error counts as no holder.
	return !head.heldBy(lock)
}

// apply changes the draft. The caller holds m.mu.
func (m *Mirror) apply(changes []Change) {
	m.draft = m.draft.With(changes...)
	if m.viewState == live {
		m.view = m.draft
	} else if m.listener != nil {
		m.unpublished.add(changes, m.begun)
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// pause waits for d or for a signal, which it reports, or until ctx ends.
func pause(ctx context.Context, d time.Duration, signals <-chan struct{}) (signaled bool) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-signals:
		return true
	case <-t.C:
	case <-ctx.Done():
	}
	return false
}
