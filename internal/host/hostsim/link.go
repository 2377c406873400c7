package hostsim

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// maxLanding is how long after its failure a write can still be sent on.
const maxLanding = time.Second

// Storage is what a server needs.
type Storage interface {
	locking.Store
	backend.Locker
	backend.Fencer
	backend.ChangeFeed
}

// Faults says how a cluster misbehaves. With n, a fault affects one in n opportunities, and with 0, none.
type Faults struct {
	// Late delays a request or a reply by several rounds of the mirror. LateWrites does so only for writes.
	Late, LateWrites int
	// Unknown fails a write with UnknownOutcome. It takes effect at once, later or never.
	Unknown int
	// Refused fails a write of the clients with NotReady, as under overload.
	Refused int
	// Partial makes a result of the feed incomplete, Extra adds keys that have not changed, and TooOld rejects the cursor.
	Partial, Extra, TooOld int
}

// A condition is a fault of one link that lasts for a while.
type condition int

const (
	// cut fails all calls.
	cut condition = iota
	// paused holds back replies and the timers of locks. The clients go on, as if they were the first to wake up.
	paused
	// feedless fails the calls of the change feed.
	feedless
	// deaf holds back the replies to watches.
	deaf
	numConditions
)

// A link connects a server to the storage. It delays and fails calls within the contract of package backend.
type link struct {
	Storage
	c *Cluster
	// until holds the end of each condition, in Unix nanoseconds.
	until [numConditions]atomic.Int64
	// fedAt is when the last call of the feed with a complete result began, in the same unit.
	fedAt atomic.Int64
	// late tracks the writes whose callers no longer wait.
	late sync.WaitGroup
}

func (l *link) suffer(c condition, d time.Duration) { l.until[c].Store(time.Now().Add(d).UnixNano()) }

func (l *link) left(c condition) time.Duration { return time.Until(time.Unix(0, l.until[c].Load())) }

// A meter in a context counts the calls of a client's write. With lose, its first attempt has an unknown outcome.
type meter struct {
	write *write
	calls atomic.Int64
	lose  atomic.Bool
}

type meterKey struct{}

// travel takes the time of one message.
func (l *link) travel(ctx context.Context, writes bool) bool {
	c := l.c
	if f := c.faults.Load(); c.oneIn(f.Late) || writes && c.oneIn(f.LateWrites) {
		return wait(ctx, c.upTo(400*ms))
	}
	return wait(ctx, c.cfg.Delay/2+c.upTo(c.cfg.Delay))
}

// call runs f at the other end of a link. failure is the code for a call without a reply, which is UnknownOutcome
// for a write.
func call[T any](ctx context.Context, l *link, failure backend.Code, f func(context.Context) (T, error)) (none T, _ error) {
	c, writes := l.c, failure == backend.UnknownOutcome
	lose := writes && c.oneIn(c.faults.Load().Unknown)
	if m, ok := ctx.Value(meterKey{}).(*meter); ok {
		m.calls.Add(1)
		m.write.markSent()
		lose = lose || writes && m.lose.Swap(false)
	}
	switch arrived := l.travel(ctx, writes); {
	case l.left(cut) > 0:
		wait(ctx, 500*ms)
	case arrived && (!lose || c.oneIn(3)):
		v, err := f(ctx)
		if time.Sleep(l.left(paused)); l.travel(ctx, writes) && !lose {
			return v, err
		}
	case writes:
		l.late.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), c.upTo(2*maxLanding))
			defer cancel()
			time.Sleep(c.upTo(maxLanding >> c.IntN(6)))
			_, _ = f(ctx) // Nobody learns the result.
		})
	}
	return none, backend.WithContextError(ctx, backend.Errorf(failure, "", "the simulated link has lost the call"))
}

var errRefused = backend.Errorf(backend.NotReady, "", "the simulated storage has refused the write")

// refuses reports whether the storage refuses a write, which takes a round trip.
func (l *link) refuses(ctx context.Context) bool {
	if !l.c.oneIn(l.c.faults.Load().Refused) {
		return false
	}
	wait(ctx, 2*l.c.cfg.Delay)
	return true
}

func setsKey(op backend.TxnOp) bool { return op.Verb == backend.VerbSet || op.Verb == backend.VerbCAS }

// send is call for a write without a result.
func (l *link) send(ctx context.Context, f func(context.Context) error) error {
	_, err := call(ctx, l, backend.UnknownOutcome, func(ctx context.Context) (struct{}, error) { return struct{}{}, f(ctx) })
	return err
}

func (l *link) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return call(ctx, l, backend.NoQuorum, func(ctx context.Context) (*backend.Entry, error) { return l.Storage.Get(ctx, key, opts) })
}

func (l *link) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return call(ctx, l, backend.NoQuorum, func(ctx context.Context) (*backend.ListResult, error) { return l.Storage.List(ctx, q) })
}

func (l *link) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if l.refuses(ctx) {
		return 0, errRefused
	}
	return call(ctx, l, backend.UnknownOutcome, func(ctx context.Context) (uint64, error) { return l.Storage.Put(ctx, key, value, opts) })
}

func (l *link) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	if l.refuses(ctx) {
		return errRefused
	}
	return l.send(ctx, func(ctx context.Context) error { return l.Storage.Delete(ctx, key, opts) })
}

func (l *link) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if slices.ContainsFunc(ops, setsKey) && l.refuses(ctx) {
		return nil, errRefused
	}
	ops = slices.Clone(ops)
	return call(ctx, l, backend.UnknownOutcome, func(ctx context.Context) (*backend.TxnResult, error) { return l.Storage.Txn(ctx, ops) })
}

func (l *link) Fence(ctx context.Context, f backend.Fence) error {
	return l.send(ctx, func(ctx context.Context) error { return l.Storage.Fence(ctx, f) })
}

func (l *link) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	return call(ctx, l, backend.UnknownOutcome, func(ctx context.Context) (*backend.Session, error) { return l.Storage.RenewSession(ctx, id) })
}

func (l *link) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	defer func() { wait(ctx, l.left(deaf)) }()
	return call(ctx, l, backend.NoQuorum, func(ctx context.Context) (uint64, error) { return l.Storage.Watch(ctx, q) })
}

func (l *link) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	began := time.Now()
	result, err := call(ctx, l, backend.NoQuorum, func(ctx context.Context) (*backend.ChangesResult, error) {
		c, faults := l.c, l.c.faults.Load()
		if l.left(feedless) > 0 {
			return nil, backend.Errorf(backend.NoQuorum, "", "the simulated feed is down")
		}
		if q.Cursor != "" && c.oneIn(faults.TooOld) {
			return nil, backend.Errorf(backend.TooOld, "", "the simulated feed has forgotten the changes")
		}
		r, err := l.Storage.Changes(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, key := range r.Keys {
			if c.oneIn(2) { // The mirror must read the key by itself.
				delete(r.Entries, key)
			}
		}
		switch {
		case len(r.Keys) == 0:
		case c.oneIn(faults.Partial):
			r.Keys, r.Cursor, r.More = r.Keys[:c.IntN(len(r.Keys))], q.Cursor, true
		case c.oneIn(faults.Extra) && len(r.Keys)+hostKeys <= backend.MaxChangedKeys:
			r.Keys = append(r.Keys, keyNames[c.IntN(hostKeys/2):][:hostKeys/2]...)
			slices.Sort(r.Keys)
			r.Keys = slices.Compact(r.Keys)
		}
		return r, nil
	})
	if err == nil && !result.More {
		l.fedAt.Store(began.UnixNano())
	}
	return result, err
}

// feedAge returns how far the change feed may lag behind the storage.
func (l *link) feedAge() time.Duration { return time.Since(time.Unix(0, l.fedAt.Load())) }

func (l *link) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	tx, err := l.Storage.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return linkTx{tx, l}, nil
}

// Close leaves the storage open, because the run goes on.
func (l *link) Close() error { return nil }

type linkTx struct {
	backend.Tx
	l *link
}

func (t linkTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	return call(ctx, t.l, backend.NoQuorum, func(ctx context.Context) (*backend.Entry, error) { return t.Tx.Get(ctx, key) })
}

func (t linkTx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return call(ctx, t.l, backend.NoQuorum, func(ctx context.Context) (*backend.ListResult, error) { return t.Tx.List(ctx, q) })
}

func (t linkTx) Commit(ctx context.Context) error { return t.l.send(ctx, t.Tx.Commit) }

// A lockingLink keeps its locks at the server's end, so that they suffer the link's faults.
type lockingLink struct {
	*link
	keeper *locking.Keeper
}

func (l lockingLink) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return l.keeper.Lock(ctx, opts)
}

func (l lockingLink) DestroySession(ctx context.Context, id string) error {
	return l.keeper.DestroySession(ctx, id)
}

func (l lockingLink) Close() error {
	l.keeper.Close()
	return nil
}

// A pausingClock fires no timers while its link is paused.
type pausingClock struct{ l *link }

func (pausingClock) Now() time.Duration { return time.Duration(time.Now().UnixNano()) }

func (c pausingClock) AfterFunc(d time.Duration, f func()) func() bool {
	return time.AfterFunc(d, func() {
		time.Sleep(c.l.left(paused))
		f()
	}).Stop
}
