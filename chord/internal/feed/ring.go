package feed

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// briefWait and patientWait are the least times that protocol.WaitBriefly and protocol.WaitPatiently wait.
	briefWait   = 2 * time.Millisecond
	patientWait = 100 * time.Millisecond
	// answerTrips is the number of round trips that are added to the timeout of a request and to patientWait.
	answerTrips = 4
)

// callRing implements protocol.Ring for one call.
type callRing struct {
	replica.Registers
	feed  *Feed
	scope protocol.Scope

	// patient makes the next round wait for the slower members too, because the cursor lags behind at one of them.
	patient bool
	// timedOut holds the members whose last request timed out. missed counts the rounds in which that left too few
	// answers, and each doubles the timeout.
	timedOut map[ring.Node]bool
	missed   int
	// If the last finished round had too few answers, shortfall says how many.
	shortfall string
	// reserved is the call's part of maxPageBytes.
	reserved int64
}

func (f *Feed) newRing(ctx context.Context, scope protocol.Scope) *callRing {
	return &callRing{Registers: f.replica.Registers(ctx), feed: f, scope: scope, timedOut: map[ring.Node]bool{}}
}

func (r *callRing) Placement() (*ring.Placement, error) {
	st, err := r.feed.core.WaitReady(r.Ctx, r.scope.Prefix)
	if err != nil {
		return nil, err
	}
	return st.Placement, nil
}

func (r *callRing) RoundTrip() time.Duration { return r.feed.core.Peers.RoundTrips().Farthest }

func (r *callRing) Rewrite(key string) error { return r.feed.replica.Rewrite(r.Ctx, key) }

func (r *callRing) Logs(members []ring.Node, request func(ring.Node) *protocol.LogRequest, receive func(ring.Node, *protocol.LogReply) protocol.Wait) error {
	requests := make(map[ring.Node]*protocol.LogRequest, len(members))
	for _, m := range members {
		requests[m] = request(m)
	}
	full := r.tryReserveSpare(len(members))
	tryReserve := sync.OnceValue(func() bool { return r.tryReserve(len(members)) })
	return round(r, members, receive, func(ctx context.Context, m ring.Node) (*protocol.LogReply, error) {
		if !full && requests[m].Limit > shortPage {
			short := *requests[m]
			short.Limit = shortPage
			page, err := core.Call(ctx, r.feed.core, m, core.CallLog, &short, r.feed.onLog)
			if err != nil || !page.More || len(page.Entries) < shortPage || !tryReserve() {
				return page, err
			}
		}
		return core.Call(ctx, r.feed.core, m, core.CallLog, requests[m], r.feed.onLog)
	})
}

func (r *callRing) Cells(members []ring.Node, request *protocol.CellsRequest, receive func(ring.Node, *protocol.CellsReply) protocol.Wait) error {
	switch {
	case request.Sum: // a checksum needs no room
	case request.After != "": // the scope has more cells than the first page had
		if err := r.reserve(len(members)); err != nil {
			return err
		}
	case !r.tryReserveSpare(len(members)):
		short := *request
		short.Limit = min(short.Limit, shortPage)
		request = &short
	}
	return round(r, members, receive, func(ctx context.Context, m ring.Node) (*protocol.CellsReply, error) {
		return core.Call(ctx, r.feed.core, m, core.CallLogCells, request, r.feed.onCells)
	})
}

func (r *callRing) Await(idle *protocol.Idle, d time.Duration) (quiet map[ring.Node]protocol.Position, err error) {
	r.release()
	woken := make(chan struct{})
	w := &waiter{scope: r.scope, idle: idle, wake: func() { close(woken) }}
	r.feed.tails.add(w)
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-woken:
	case <-timer.C:
	case <-r.Ctx.Done():
		err = r.endedError()
	case <-r.feed.core.Done():
		err = r.endedError()
	}
	r.feed.tails.remove(w)
	r.patient = w.lags
	return w.quiet, err
}

// endedError returns the error for a call whose context has ended, or whose node has stopped.
func (r *callRing) endedError() error { return r.feed.core.CheckOpen(r.Ctx, r.scope.Prefix) }

// noQuorumError returns the error for a call that could not finish in time.
func (r *callRing) noQuorumError() error {
	message := "the request timed out or was canceled; call again with the same cursor"
	if r.shortfall != "" {
		message = "too few members answered to tell what has changed (" + r.shortfall + "); see chord-plugin status, and call again with the same cursor"
	}
	return &backend.Error{Code: backend.NoQuorum, Key: r.scope.Prefix, Message: message, Cause: r.Ctx.Err()}
}

// answer is the outcome of a request to one member.
type answer[Reply any] struct {
	from     ring.Node
	reply    *Reply
	err      error
	timedOut bool
}

// round calls all members concurrently, and passes their replies to receive for as long as it asks to wait.
func round[Reply any](r *callRing, members []ring.Node, receive func(ring.Node, *Reply) protocol.Wait, call func(context.Context, ring.Node) (*Reply, error)) error {
	select {
	case r.feed.rounds <- struct{}{}:
		defer func() { <-r.feed.rounds }()
	case <-r.Ctx.Done():
		return r.endedError()
	case <-r.feed.core.Done():
		return r.endedError()
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(r.Ctx, r.feed.core.Peers.RoundTrips().Extend(core.MemberTimeoutAfter(r.missed), answerTrips))
	defer cancel()
	answers, pending := make(chan answer[Reply], len(members)), make(map[ring.Node]bool, len(members))
	for _, m := range members {
		pending[m] = true
		wg.Go(func() {
			reply, err := call(ctx, m)
			answers <- answer[Reply]{m, reply, err, err != nil && ctx.Err() != nil}
		})
	}
	return collect(r, answers, pending, receive)
}

// collect passes the answers of the pending members to receive.
func collect[Reply any](r *callRing, answers <-chan answer[Reply], pending map[ring.Node]bool, receive func(ring.Node, *Reply) protocol.Wait) error {
	began, asked, replied, timedOut := time.Now(), len(pending), map[ring.Node]bool{}, false
	wait, least := protocol.WaitAll, protocol.WaitNone
	if r.patient {
		least, r.patient = protocol.WaitPatiently, false
	}
	var late <-chan time.Time
	for len(answers) > 0 || r.awaitsAny(wait, pending) {
		select {
		case a := <-answers:
			delete(pending, a.from)
			if r.timedOut[a.from], timedOut = a.timedOut, timedOut || a.timedOut; a.err == nil {
				replied[a.from] = true
				wait = max(receive(a.from, a.reply), least)
				late = r.deadline(wait, time.Since(began))
			}
		case <-late:
			clear(pending)
		case <-r.feed.core.Done():
			return r.endedError()
		}
	}
	if r.shortfall = ""; wait == protocol.WaitAll && len(replied) < asked {
		r.shortfall = fmt.Sprintf("%d of %d", len(replied), asked)
	}
	if timedOut && (wait == protocol.WaitAll || !r.covers(replied)) {
		r.missed++
	}
	if r.Ctx.Err() != nil {
		return r.endedError()
	}
	return nil
}

// covers reports whether some members include a quorum of every key's owners.
func (r *callRing) covers(members map[ring.Node]bool) bool {
	return r.feed.core.State().Placement.Configuration().Covers(func(m ring.Member) bool { return members[m.ID.Node()] })
}

// awaitsAny reports whether a wait applies to any of the pending members. A member that has timed out is not
// responsive, unless the timeout was too short for a quorum as well.
func (r *callRing) awaitsAny(wait protocol.Wait, pending map[ring.Node]bool) bool {
	peers := r.feed.core.Peers
	for m := range pending {
		switch {
		case wait == protocol.WaitAll:
			return true
		case wait == protocol.WaitNone, !peers.Usable(m), wait == protocol.WaitBriefly && peers.Slow(m):
		case !r.timedOut[m] || r.missed > 0:
			return true
		}
	}
	return false
}

// deadline returns a channel that ends a wait, or nil if only the requests' timeout does. elapsed is how long the
// last reply took.
func (r *callRing) deadline(wait protocol.Wait, elapsed time.Duration) <-chan time.Time {
	switch wait {
	case protocol.WaitBriefly:
		return time.After(briefWait + elapsed/2)
	case protocol.WaitPatiently:
		return time.After(r.feed.core.Peers.RoundTrips().Extend(patientWait, answerTrips) + elapsed)
	}
	return nil
}
