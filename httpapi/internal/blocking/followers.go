package blocking

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// maxFollowers limits the followers of an agent. It is twice the number of queries that the server lets wait.
	// Above half of it no follower lingers, so idle followers do not crowd out new ones.
	maxFollowers = 32_768
	// maxUpdates is how many followers run an update at once.
	maxUpdates = 128
	// maxKeptBytes limits the memory of the listings that followers keep. A follower whose listing does not fit
	// lists the keys for each update, even if the feed has reported nothing.
	maxKeptBytes = 256 << 20
)

var errClosed = backend.Errorf(backend.NotReady, "", "the agent is stopping; send the query to another agent")

// timedOut returns the error of a query or an update whose context has ended.
func timedOut(ctx context.Context) error {
	return backend.Errorf(backend.NoQuorum, "", "no result before the timeout: %w", ctx.Err())
}

// A View identifies the queries that get the same listing.
type View struct {
	Query backend.ListQuery
	// Scope distinguishes callers that may see different keys.
	Scope string
}

// A Source reads the keys of a view. It must not depend on the request that provided it.
type Source struct {
	// FeedPrefix is a prefix of every visible key.
	FeedPrefix string
	// Visible reports whether a key under FeedPrefix belongs to the view.
	Visible func(key string) bool
	// List lists the visible keys. It is linearizable.
	List ListFunc
	// Get reads a visible key, linearizably. For a missing one it returns the index of the deletion.
	Get func(ctx context.Context, key string) (e *backend.Entry, deleted uint64, err error)
	// Fits reports whether List would return a listing of this size.
	Fits func(all *backend.ListResult) bool
}

// Followers holds the followers of one agent.
type Followers struct {
	feed     backend.ChangeFeed
	timeout  time.Duration
	maxBytes int
	// updates holds a token for each update in progress.
	updates chan struct{}

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	byView map[View]*follower
	bytes  int // charged by all followers
}

// NewFollowers returns an empty set of followers. timeout bounds each of their updates.
func NewFollowers(feed backend.ChangeFeed, timeout time.Duration) *Followers {
	fs := &Followers{feed: feed, timeout: timeout, maxBytes: maxKeptBytes, byView: map[View]*follower{}}
	fs.updates = make(chan struct{}, maxUpdates)
	fs.ctx, fs.cancel = context.WithCancel(context.Background())
	return fs
}

// Close ends all followers and waits for them.
func (fs *Followers) Close() {
	fs.mu.Lock()
	fs.cancel()
	fs.mu.Unlock()
	fs.running.Wait()
}

// A Query is a blocking query.
type Query struct {
	View   View
	Source Source
	// Seen reports whether the client's index belongs to a state. It must not block.
	Seen func(State) bool
	// Expired is closed when the query has waited long enough.
	Expired <-chan struct{}
}

// Wait waits until the view differs from what the client has seen, or until the query expires. The listing
// includes every change that was made before the call, and before the expiry if there was one. Only the end of a
// session may be missing until the backend has released the session's keys.
//
// Wait fails with Unsupported if the backend has no feed yet.
func (fs *Followers) Wait(ctx context.Context, q Query) (l *Listing, changed bool, err error) {
	fs.mu.Lock()
	f, err := fs.join(q.View, q.Source)
	if err != nil {
		fs.mu.Unlock()
		return nil, false, err
	}
	defer fs.leave(f)
	arrived, change := f.started, f.change
	at := slices.IndexFunc(f.recent, q.Seen)
	var seen State
	if n := len(f.recent); n > 0 {
		seen = f.recent[n-1]
	}
	fs.mu.Unlock()

	if at < 0 || !q.Seen(seen) {
		has := func(r result) bool { return q.Seen(r.listing.State) || q.Seen(r.listing.Shallow) }
		r := f.refresh(ctx, false)
		if r.err == nil && !has(r) && at < 0 && !r.listed {
			// A listing shows the end of a session before the feed reports its keys. The client may come from
			// such a listing, and must not be taken back.
			r = f.refresh(ctx, true)
		}
		if r.err != nil || !has(r) {
			return r.listing, true, r.err
		}
		seen, change = r.listing.State, r.change
	}
	for {
		r, expired := f.awaitResult(ctx, change, q.Expired)
		if r.err == nil && r.number <= arrived {
			r = f.refresh(ctx, false)
		}
		if r.err != nil {
			return nil, false, r.err
		}
		if changed := r.listing.State.Hash != seen.Hash; changed || expired {
			return r.listing, changed, nil
		}
		change = r.change
	}
}

// Current returns the current listing of a view of folded names, confirmed by a listing of the backend. It returns
// nil if the view has no follower, and does not start one.
func (fs *Followers) Current(ctx context.Context, view View) (*Listing, error) {
	fs.mu.Lock()
	f := fs.byView[view]
	if f == nil || f.charged == 0 {
		fs.mu.Unlock()
		return nil, nil
	}
	f.addQuery()
	fs.mu.Unlock()
	defer fs.leave(f)
	r := f.refresh(ctx, false)
	if r.err != nil || r.listed {
		return r.listing, r.err
	}
	// The feed may not have reported the keys of an ended session yet. The folded listing shows that, and is short.
	folded, err := f.source.List(ctx, view.Query)
	if err != nil {
		return nil, err
	}
	if !sameNames(folded.Items, r.listing.Body.Items) {
		r = f.refresh(ctx, true)
	}
	return r.listing, r.err
}

// join adds a query to the follower of a view, which it starts if necessary. The caller must hold fs.mu.
func (fs *Followers) join(view View, source Source) (*follower, error) {
	f := fs.byView[view]
	switch {
	case fs.ctx.Err() != nil:
		return nil, errClosed
	case f == nil && len(fs.byView) >= maxFollowers:
		return nil, backend.Errorf(backend.NotReady, "", "this agent has reached its limit of %d prefixes with blocking queries; try again, or wait for a common prefix", maxFollowers)
	case f == nil:
		f = &follower{
			all: fs, view: view, source: source,
			reader: feedReader{feed: fs.feed, source: source, timeout: fs.timeout},
			wake:   make(chan struct{}, 1), change: newOutcome(),
		}
		fs.byView[view] = f
		fs.running.Go(func() { f.run(fs.ctx) })
	}
	f.addQuery()
	return f, nil
}

// addQuery counts a query until leave is called. The caller must hold all.mu.
func (f *follower) addQuery() {
	f.queries++
	f.signal()
}

func (fs *Followers) leave(f *follower) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f.queries--
	f.signal()
}
