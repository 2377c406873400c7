package feed

import (
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

const (
	// maxCalls limits the calls of Changes in progress on one node. Beyond it, up to maxPolls more may run that do not
	// wait, so that a caller that was refused can poll.
	maxCalls = 200_000
	maxPolls = 8192
	// maxRounds limits the rounds of requests that a node has in flight. One write can wake many more calls than
	// a member has handlers.
	maxRounds = 512
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	AwaitVotes(ctx context.Context, epoch uint64, prefix string) error
	Registers(ctx context.Context) replica.Registers
	Rewrite(ctx context.Context, key string) error
}

// Lister is the part of list.Lister that this package uses.
type Lister interface {
	ScanPage(ctx context.Context, prefix string, keys []string) (txn.ScanResult, error)
}

// Feed reports changes to local callers, and answers the requests of other nodes.
type Feed struct {
	core    *core.Core
	replica Replica
	list    Lister
	tails   *tails

	calls atomic.Int64
	// rounds holds a token for each round of requests in flight.
	rounds chan struct{}
	// pages is the budget of maxPageBytes.
	pages *semaphore.Weighted
	// scans is the budget of maxScans.
	scans *semaphore.Weighted
}

// New returns a feed that nobody waits on yet.
func New(c *core.Core, replica Replica, list Lister) *Feed {
	return &Feed{
		core: c, replica: replica, list: list, tails: newTails(c),
		rounds: make(chan struct{}, maxRounds), pages: semaphore.NewWeighted(maxPageBytes), scans: semaphore.NewWeighted(maxScans),
	}
}

// RegisterHandlers registers the feed's RPC handlers with the mesh.
func (f *Feed) RegisterHandlers() {
	core.HandleCall(f.core, core.CallLog, f.onLog)
	core.HandleCall(f.core, core.CallLogCells, f.onCells)
	core.HandleCall(f.core, core.CallLogTail, f.tails.onTail)
}

// Start starts the goroutine that serves waiting calls until the node stops.
func (f *Feed) Start() { f.core.Go(f.tails.run) }

// Changes implements backend.ChangeFeed.
func (f *Feed) Changes(ctx context.Context, q backend.ChangesQuery) (_ *backend.ChangesResult, err error) {
	if err := f.core.Limits.CheckChanges(q); err != nil {
		return nil, err
	}
	query := protocol.Query{Scope: protocol.Scope{Prefix: q.Prefix}, Wait: q.Wait}
	if q.Cursor != "" {
		if query.Cursor, err = protocol.DecodeCursor(q.Cursor); err != nil {
			return nil, err
		}
	}
	if err := f.core.CheckOpen(ctx, q.Prefix); err != nil {
		return nil, err
	}
	defer f.countCalls(-1)
	calls := f.countCalls(1)
	waits := q.Wait > 0 && q.Cursor != ""
	if waits && calls > maxCalls || calls > maxCalls+maxPolls {
		return nil, backend.Errorf(backend.NotReady, q.Prefix, "this node has reached its limit of %d calls that wait for changes; use another node, or follow a common prefix", maxCalls)
	}
	res, err := f.newRing(ctx, query.Scope).changes(query)
	if err != nil {
		return nil, err
	}
	out := &backend.ChangesResult{Keys: slices.DeleteFunc(res.Keys, hostkeys.InJournal), Cursor: res.Cursor.Encode(), More: res.More}
	if q.Entries {
		out.Entries = f.entries(ctx, q.Prefix, res, out.Keys)
	}
	return out, nil
}

// countCalls adds to the number of calls in progress, and returns the sum.
func (f *Feed) countCalls(delta int64) int64 {
	calls := f.calls.Add(delta)
	if m := f.core.Metrics; m != nil {
		m.SetGauge([]string{"feed", "calls"}, float32(calls))
	}
	return calls
}

// changes runs the protocol, and converts its errors to those of backend.ChangeFeed.
func (r *callRing) changes(q protocol.Query) (*protocol.Result, error) {
	defer r.release()
	var quiet *protocol.Cursor
	q.OnQuiet = func(cursor *protocol.Cursor) { quiet = cursor }
	res, err := protocol.Changes(r, q)
	if err == nil {
		return res, nil
	}
	c := r.feed.core
	if stopped := c.CheckOpen(context.Background(), q.Scope.Prefix); stopped != nil {
		return nil, stopped
	}
	switch code := backend.CodeOf(err); {
	case code == backend.NoQuorum, code == backend.Canceled, code == backend.UnknownOutcome: // an identity round changes nothing
		if quiet != nil && r.Ctx.Err() == context.DeadlineExceeded && c.RingReachable(c.State()) {
			return &protocol.Result{Cursor: quiet}, nil
		}
		return nil, backend.WithContextError(r.Ctx, r.noQuorumError())
	case code == backend.TooOld && c.Metrics != nil:
		c.Metrics.IncrCounter([]string{"feed", "too_old"}, 1)
	}
	return nil, core.WithoutKey(core.ToBackendError(err, backend.NotReady))
}
