package watch

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// This file is all that watches need in a ring without the change feed, which is one with more members
// than a cursor can hold. A ring with the feed uses it only while a follower is stalled, so that the keys
// that have a quorum can be watched while others have none.
//
// While a node has watchers, it long-polls every member for the keys that have become durable there. An
// acknowledged change is durable at a quorum of the key's owners, so some owner reports it even if the
// tolerated number of members is down. A reported key is read linearizably after the report, so the last
// read sees the last change.

const (
	// feedWait is how long a member holds a request while it has nothing to report.
	feedWait = 20 * time.Second
	// feedTimeout bounds the call.
	feedTimeout = feedWait + 5*time.Second
	// feedBatchDelay is how long a member waits after a change, so that one reply carries many changes.
	feedBatchDelay = 2 * time.Millisecond
	// maxFeedKeys is the maximum number of keys in a reply. Beyond it, the reply lists none and reports
	// that anything may have changed.
	maxFeedKeys = 4000
	// maxFeedPrefixes is the maximum number of prefixes in a request. It must not be below maxFollowers.
	maxFeedPrefixes = 64
	// feedRetryDelay is the delay before polling a member again after a failure.
	feedRetryDelay = 200 * time.Millisecond
)

// needsLegacyFeed reports whether the node is not in a ring that has the change feed.
func needsLegacyFeed(st *core.RingState) bool {
	if st == nil {
		return true
	}
	conf := st.Placement.Configuration()
	return len(conf.Nodes()) > feed.MaxMembers
}

// legacyFeed polls the members for a Watcher. Only Watcher.run uses state and polls.
type legacyFeed struct {
	core    *core.Core
	watcher *Watcher
	// state is the ring whose members are polled, or nil. polls cancels the polling of each member.
	state  *core.RingState
	polls  map[ring.Node]context.CancelFunc
	filter atomic.Pointer[filter]
}

func newLegacyFeed(w *Watcher) *legacyFeed {
	l := &legacyFeed{core: w.core, watcher: w, polls: map[ring.Node]context.CancelFunc{}}
	l.filter.Store(newFilter(nil))
	return l
}

// update polls the members of st for changes in the scopes.
func (l *legacyFeed) update(st *core.RingState, scopes []scope) {
	if st == nil || len(scopes) == 0 {
		l.stop()
		return
	}
	old := l.filter.Load()
	added := slices.DeleteFunc(slices.Clone(scopes), func(s scope) bool { return slices.Contains(old.scopes, s) })
	if len(added) > 0 || len(scopes) != len(old.scopes) {
		l.filter.Store(newFilter(scopes))
		old.replace()
	}
	for _, s := range added {
		l.watcher.rereadScope(s) // the old filter may have hidden a change since the target was first read
	}
	if st != l.state {
		l.pollMembers(st)
		l.rereadAll() // the owners have changed, and so may the members that report changes
	}
}

func (l *legacyFeed) isPolling() bool { return l.state != nil }

func (l *legacyFeed) stop() { l.pollMembers(nil) }

// pollMembers polls exactly the members of st, or none if st is nil.
func (l *legacyFeed) pollMembers(st *core.RingState) {
	var members []ring.Node
	if l.state = st; st != nil {
		members = st.Placement.Configuration().Nodes()
	}
	for m, stop := range l.polls {
		if !slices.Contains(members, m) {
			stop()
			delete(l.polls, m)
		}
	}
	for _, m := range members {
		if l.polls[m] == nil {
			ctx, stop := context.WithCancel(l.core.Context())
			l.polls[m] = stop
			l.core.Go(func() { l.follow(ctx, m) })
		}
	}
}

// rereadAll schedules a full read of every target.
func (l *legacyFeed) rereadAll() { l.watcher.rereadScope(scope{targetName{"", true}, true}) }

// FeedRequest asks which keys became durable after the counter Since. With Begin it asks only for the
// current counter.
type FeedRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Begin    bool
	Since    uint64
	Prefixes []string // empty: all keys
}

// FeedReply lists the changed keys. If Lost is set, anything may have changed.
type FeedReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Keys    []string
	Counter uint64
	Lost    bool
}

func (l *legacyFeed) onFeed(ctx context.Context, req *FeedRequest) (*FeedReply, error) {
	switch {
	case l.core.Store == nil:
		return nil, &mesh.RemoteError{Code: core.CodeNotReady, Message: "node owns no keys"}
	case len(req.Prefixes) > maxFeedPrefixes:
		return nil, fmt.Errorf("feed request has %d prefixes; the limit is %d", len(req.Prefixes), maxFeedPrefixes)
	case req.Begin:
		return &FeedReply{Counter: l.core.Store.Counter()}, nil
	}
	end := time.NewTimer(feedWait)
	defer end.Stop()
	gather := time.NewTimer(feedBatchDelay)
	defer gather.Stop()
	for since := req.Since; ; {
		changed := l.core.Store.Changed() // before reading the changes, so that none is missed in between
		reply := l.changedSince(since, req.Prefixes)
		if reply.Lost || len(reply.Keys) > 0 {
			return reply, nil
		}
		since = reply.Counter
		select {
		case <-changed:
		case <-end.C:
			return reply, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-l.core.Context().Done():
			return nil, l.core.Context().Err()
		}
		gather.Reset(feedBatchDelay)
		select {
		case <-gather.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-l.core.Context().Done():
			return nil, l.core.Context().Err()
		}
	}
}

// changedSince returns the keys under any of the prefixes that became durable on this member after a
// counter.
func (l *legacyFeed) changedSince(since uint64, prefixes []string) *FeedReply {
	if len(prefixes) == 0 {
		prefixes = []string{""}
	}
	reply := &FeedReply{}
	for i, prefix := range prefixes {
		keys, counter, ok := l.core.Store.Changes(prefix, "", since)
		if i == 0 {
			reply.Counter = counter // a change between two prefixes is reported again
		}
		if !ok || len(reply.Keys)+len(keys) > maxFeedKeys {
			return &FeedReply{Counter: reply.Counter, Lost: true}
		}
		reply.Keys = append(reply.Keys, keys...)
	}
	return reply
}

// follow polls one member for changes until ctx ends. When the feed starts, and whenever it may have missed
// a change, everything that is watched is read again.
func (l *legacyFeed) follow(ctx context.Context, member ring.Node) {
	begun, failed := false, false
	for since := uint64(0); ctx.Err() == nil; {
		filter := l.filter.Load()
		reply, err := l.poll(ctx, member, filter, &FeedRequest{Begin: !begun, Since: since, Prefixes: filter.prefixes})
		switch {
		case ctx.Err() != nil:
			return
		case filter.replaced.Err() != nil:
			// The old filter may have hidden changes, so poll again from the same counter.
			continue
		case err != nil:
			l.core.Log.Trace("change feed request failed", "member", member, "error", err)
			if begun && !failed {
				// A value that the member accepted may have been chosen, and no other member may report it.
				l.rereadAll()
			}
			failed = true
			_ = core.Sleep(ctx, feedRetryDelay) // the loop checks ctx
			continue
		}
		since, failed = reply.Counter, false
		if !begun || reply.Lost {
			begun = true
			l.rereadAll()
		}
		l.watcher.rereadKeys(reply.Keys)
	}
}

// poll sends one feed request, and cancels it if the filter is replaced.
func (l *legacyFeed) poll(ctx context.Context, member ring.Node, filter *filter, req *FeedRequest) (*FeedReply, error) {
	ctx, cancel := context.WithTimeout(ctx, feedTimeout)
	defer cancel()
	defer context.AfterFunc(filter.replaced, cancel)()
	return core.Call(ctx, l.core, member, core.CallFeed, req, l.onFeed)
}

// A filter lists the prefixes whose changes the members should report. It is replaced when the scopes change.
type filter struct {
	scopes   []scope
	prefixes []string
	replaced context.Context
	replace  context.CancelFunc
}

func newFilter(scopes []scope) *filter {
	f := &filter{scopes: scopes}
	for _, s := range scopes {
		f.prefixes = append(f.prefixes, s.name)
	}
	f.replaced, f.replace = context.WithCancel(context.Background())
	return f
}
