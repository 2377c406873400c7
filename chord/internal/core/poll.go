package core

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

const (
	// minStragglerWait is the minimum time that Gather waits for the remaining members once enough have
	// answered. If those took longer, it waits as long as they took.
	minStragglerWait = 25 * time.Millisecond
	// jointStragglerWait replaces minStragglerWait during a ring change. A joining member has few keys and
	// answers first. Without a member that has all keys no quorum agrees, and each key costs a separate
	// request. The round trip to the farthest member is added to it.
	jointStragglerWait = 250 * time.Millisecond
	// MemberTimeout bounds one request to a member, so that a member that freezes after its first answer is
	// left out of the next attempt. It doubles, up to MaxMemberTimeout, while too few members answer.
	MemberTimeout    = time.Second
	MaxMemberTimeout = 30 * time.Second
	// answerTrips is how many round trips Gather adds to a member's timeout. A large answer takes several
	// while TCP's congestion window grows.
	answerTrips = 4
	// retryDelay is the wait before the next attempt when too few members answered.
	retryDelay = 100 * time.Millisecond
	// maxRepeats is how often Gather sends a request again, after retryDelay, to a member that it needs and has no
	// connection to. A long listing would otherwise start over at each reset. A member that is gone costs these delays.
	maxRepeats = 3
)

// A Poll sends requests to all members of a configuration. It needs answers only from enough members to
// include a quorum of every key's owners, on both sides of a joint configuration.
type Poll struct {
	core     *Core
	st       *RingState
	Members  []ring.Node
	joint    bool
	Answered int // how many members answered the last failed attempt
	// Silent holds the members that did not answer the request that ended that attempt.
	Silent []ring.Node
	// last holds the members that answered the previous request. skipped counts those among them that are
	// not sent the current one.
	last    []ring.Node
	skipped int
	// Timeout is how long to wait for one member's answer, not counting the distance.
	Timeout time.Duration
	// key is the key or prefix that errors name.
	key string
}

// NewPoll returns a poll of the members in st. Its errors name key.
func NewPoll(c *Core, st *RingState, key string) Poll {
	conf := st.Placement.Configuration()
	return Poll{core: c, st: st, key: key, Members: conf.Nodes(), joint: conf.Joint(), Timeout: MemberTimeout}
}

// Covering is satisfied by members that include a quorum of every key's owners.
func (p *Poll) Covering() listing.Enough { return listing.Covering(p.st.Placement.Configuration()) }

// Gather calls the targets concurrently. It returns once all have answered, or once enough have and the
// rest are late or known to be slow. If too few answer, it returns listing.ErrTooFewMembers after a short delay.
// call must be safe to repeat.
func Gather[R any](ctx context.Context, p *Poll, targets []ring.Node, enough listing.Enough, call func(ctx context.Context, m ring.Node) (R, error)) (map[ring.Node]R, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := WithDeadline(ctx)
	defer cancel()
	type answer struct {
		from  ring.Node
		reply R
		err   error
	}
	pending := make(map[ring.Node]bool, len(targets))
	for _, m := range targets {
		pending[m] = true
	}
	p.skipped = 0
	for _, m := range p.last {
		if !pending[m] {
			p.skipped++
		}
	}
	answers := make(chan answer, len(targets))
	timeout := p.core.Peers.RoundTrips().Extend(p.Timeout, answerTrips)
	ask := func(m ring.Node) {
		one, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		reply, err := call(one, m)
		answers <- answer{m, reply, err}
	}
	askLater := func(m ring.Node) {
		select {
		case <-time.After(retryDelay):
			ask(m)
		case <-ctx.Done():
		}
	}
	for _, m := range targets {
		wg.Go(func() { ask(m) })
	}
	repeats := map[ring.Node]int{}
	began := time.Now()
	replies := map[ring.Node]R{}
	defer func() { p.last = slices.Collect(maps.Keys(replies)) }()
	var late <-chan time.Time
	satisfied := false
	for len(pending) > 0 {
		select {
		case a := <-answers:
			if isDisconnected(a.err) && repeats[a.from] < maxRepeats && isNeeded(a.from, enough) {
				repeats[a.from]++
				wg.Go(func() { askLater(a.from) })
				continue
			}
			delete(pending, a.from)
			if a.err == nil {
				replies[a.from] = a.reply
			}
		case <-late:
			return replies, nil
		case <-ctx.Done():
			return nil, p.TimeoutError(ctx, len(replies))
		case <-p.core.Done():
			return nil, p.stoppedError()
		}
		if len(answers) > 0 {
			continue // enough may scan all members, so call it once for each batch of answers
		}
		if satisfied = satisfied || enough(listing.RepliedIn(replies)); !satisfied {
			continue
		}
		if len(pending) == 0 || !p.joint && !anyOf(pending, func(m ring.Node) bool { return !p.core.Peers.Slow(m) }) {
			return replies, nil
		}
		if late == nil {
			t := time.NewTimer(max(p.stragglerWait(pending), time.Since(began)))
			defer t.Stop()
			late = t.C
		}
	}
	// Too few members answered and no request is outstanding. Some may be restarting.
	p.Answered = p.skipped + len(replies)
	p.Silent = slices.DeleteFunc(slices.Clone(targets), listing.RepliedIn(replies))
	pause := time.NewTimer(retryDelay)
	defer pause.Stop()
	select {
	case <-pause.C:
		return nil, listing.ErrTooFewMembers
	case <-ctx.Done():
		return nil, p.TimeoutError(ctx, len(replies))
	case <-p.core.Done():
		return nil, p.stoppedError()
	}
}

// isDisconnected reports whether a call has failed for lack of a connection.
func isDisconnected(err error) bool {
	return errors.Is(err, mesh.ErrConnLost) || errors.Is(err, mesh.ErrNoRoute)
}

// isNeeded reports whether the answers of all other members would not be enough.
func isNeeded(member ring.Node, enough listing.Enough) bool {
	return !enough(func(m ring.Node) bool { return m != member })
}

// stragglerWait returns the minimum time to wait for the targets that have not answered yet.
func (p *Poll) stragglerWait(pending map[ring.Node]bool) time.Duration {
	if p.joint && anyOf(pending, p.core.Peers.Usable) {
		return p.core.Peers.RoundTrips().Extend(jointStragglerWait, 1)
	}
	return minStragglerWait
}

// anyOf reports whether f is true for any of the members.
func anyOf(members map[ring.Node]bool, f func(ring.Node) bool) bool {
	for m := range members {
		if f(m) {
			return true
		}
	}
	return false
}

// TimeoutError returns the error for a poll that too few members answered in time. It reports the higher
// count of this attempt and the last one, because the deadline may have cut this one short.
func (p *Poll) TimeoutError(ctx context.Context, answered int) error {
	return backend.WithContextError(ctx, &backend.Error{
		Code: backend.NoQuorum, Key: p.key,
		Message: fmt.Sprintf("too few members answered the listing in time (%d of %d)%s; see chord-plugin status", max(p.skipped+answered, p.Answered), len(p.Members), p.core.DamageNote("")),
	})
}

// stoppedError returns the error for a poll whose node was closed or has failed.
func (p *Poll) stoppedError() error { return p.core.CheckOpen(context.Background(), p.key) }

// MemberTimeoutAfter returns the timeout for one member after missed attempts in which too few answered.
func MemberTimeoutAfter(missed int) time.Duration {
	return min(MemberTimeout<<min(missed, 8), MaxMemberTimeout)
}
