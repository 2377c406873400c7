package list

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// List returns the keys that match q at one point in time. It fails with Conflict if concurrent writes
// under the prefix never let the listing settle.
func (l *Lister) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if err := l.core.Limits.CheckList(q); err != nil {
		return nil, err
	}
	return l.lists.share(ctx, q, func(kept *listing.Cache) (*backend.ListResult, *listing.Cache, error) {
		query := listing.Query{ListQuery: q, MayPause: true, Entry: core.ToEntry}
		res, next, err := listing.ListCached(l.OpenRing(ctx, q.Prefix), l.replica.Coordinator(), query, kept)
		if err != nil {
			return nil, nil, core.ToBackendError(err, backend.Conflict)
		}
		return hostkeys.Hide(res), next, nil
	})
}

// Query is like List, but also accepts internal keys, and does not share the listing with other callers.
func (l *Lister) Query(ctx context.Context, q listing.Query) (*backend.ListResult, error) {
	q.Entry = core.ToEntry
	res, err := listing.List(l.OpenRing(ctx, q.Prefix), l.replica.Coordinator(), q)
	if err != nil {
		return nil, core.ToBackendError(err, backend.Conflict)
	}
	return res, nil
}

type scanLimitKey struct{}

// WithScanLimit returns a context in which ScanRange fails with TooLarge if it would have to receive more
// than the given number of bytes to read the values of a range.
func WithScanLimit(ctx context.Context, bytes int) context.Context {
	return context.WithValue(ctx, scanLimitKey{}, bytes)
}

// ScanRange reads a range of keys for a transaction.
func (l *Lister) ScanRange(ctx context.Context, q txn.Range) (txn.ScanResult, error) {
	limit := 0
	if q.Values && q.Keys == nil { // the sessions of holders are not part of a result
		limit, _ = ctx.Value(scanLimitKey{}).(int)
	}
	return listing.ScanWithin(l.OpenRing(ctx, q.Prefix), l.replica.Coordinator(), q, limit)
}

// ScanPage reads the values of the first of some sorted keys under a prefix; see listing.ScanPage.
func (l *Lister) ScanPage(ctx context.Context, prefix string, keys []string) (txn.ScanResult, error) {
	return listing.ScanPage(l.OpenRing(ctx, prefix), l.replica.Coordinator(), prefix, keys)
}

// listingRing implements listing.Ring for one attempt of a listing.
type listingRing struct {
	replica.Registers
	*core.Poll
	lister *Lister
	st     *core.RingState
	missed int // see listing.RingFunc
	// wereSilent holds the members whose silence ended the previous attempt.
	wereSilent []ring.Node
	// passOverFull treats members with full disks as slow. A listing that counted on one would have to settle every
	// key that it lacks.
	passOverFull bool
}

var (
	_ listing.WitnessRing  = listingRing{}
	_ listing.MeasuredRing = listingRing{}
)

// answerSyncs is how many syncs are added to the timeout for a member, which waits for its open votes, and then
// until its answer is durable.
const answerSyncs = 6

// OpenRing returns a function that provides the ring for each attempt of a listing. The timeout for a
// member doubles after each attempt in which too few answered.
func (l *Lister) OpenRing(ctx context.Context, prefix string) listing.RingFunc {
	var last *core.Poll
	return func(missed int) (listing.Ring, error) {
		st, err := l.core.WaitReady(ctx, prefix)
		if err != nil && missed > 0 && ctx.Err() != nil {
			err = last.TimeoutError(ctx, 0)
		}
		if err != nil {
			return nil, err
		}
		p := core.NewPoll(l.core, st, prefix)
		p.Timeout = core.MemberTimeoutAfter(missed) + answerSyncs*l.replica.MedianLag()
		var wereSilent []ring.Node
		if last != nil {
			p.Answered, wereSilent = last.Answered, last.Silent
		}
		last = &p
		return listingRing{l.replica.Registers(ctx), last, l, st, missed, wereSilent, l.canPassOverFull(st)}, nil
	}
}

// canPassOverFull reports whether some members have full disks, and the others are enough for a listing.
func (l *Lister) canPassOverFull(st *core.RingState) bool {
	peers, conf := l.core.Peers, st.Placement.Configuration()
	if disks := l.core.Disks(); !disks.Full && len(disks.FullPeers) == 0 {
		return false
	}
	return conf.Covers(func(m ring.Member) bool { return !peers.Full(m.ID.Node()) && !peers.Avoided(m.ID.Node()) })
}

func (r listingRing) Placement() *ring.Placement { return r.st.Placement }

func (r listingRing) Self() ring.Node { return r.lister.core.ID.Node() }

func (r listingRing) RoundTrip() time.Duration { return r.lister.core.Peers.RoundTrips().Farthest }

func (r listingRing) Usable(member ring.Node) bool {
	return r.lister.core.Peers.Usable(member) && !r.slow(member)
}

func (r listingRing) full(member ring.Node) bool {
	return r.passOverFull && r.lister.core.Peers.Full(member)
}

func (r listingRing) slow(member ring.Node) bool {
	c := r.lister.core
	if r.full(member) {
		return true
	}
	return c.Peers.Slow(member) || member == r.Self() && c.SyncsSlowly() && slices.Contains(c.Peers.SlowMembers(), member)
}

// withoutSlow leaves the slow members out of a first attempt, if the others are enough. One that happened to answer
// quickly would take part in every later round. Failing that, it leaves out only the full ones.
func (r listingRing) withoutSlow(members []ring.Node, enough listing.Enough) []ring.Node {
	if r.missed > 0 || r.st.Placement.Configuration().Joint() || !slices.ContainsFunc(members, r.slow) {
		return members
	}
	for _, omit := range []func(ring.Node) bool{r.slow, r.full} {
		others := slices.DeleteFunc(slices.Clone(members), omit)
		if enough(func(m ring.Node) bool { return r.lister.core.Peers.Usable(m) && slices.Contains(others, m) }) {
			return others
		}
	}
	return members
}

// canLeaveOutSilent reports whether an attempt can do without the members that ended the previous one, and without
// relying on a slow or full one instead. A member that keeps restarting would otherwise join each attempt, and end it.
func (r listingRing) canLeaveOutSilent(members []ring.Node, enough listing.Enough) bool {
	return len(r.wereSilent) > 0 && enough(func(m ring.Node) bool {
		return slices.Contains(members, m) && r.Usable(m) && !r.wasSilent(m)
	})
}

func (r listingRing) wasSilent(member ring.Node) bool { return slices.Contains(r.wereSilent, member) }

func (r listingRing) Pages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	req := *q
	if r.canLeaveOutSilent(members, enough) {
		members = slices.DeleteFunc(slices.Clone(members), r.wasSilent)
		req.Down = slices.Concat(req.Down, r.wereSilent) // others must send their values
	}
	if req.Values && !req.Sums {
		req.Down = listing.PreferZone(r.st.Placement.Configuration(), r.lister.core.Zone, req.Down)
	}
	return core.Gather(r.Ctx, r.Poll, r.withoutSlow(members, enough), enough, func(ctx context.Context, m ring.Node) (*listing.ScanReply, error) {
		return r.page(ctx, m, &req)
	})
}

// page requests a page from one member.
func (r listingRing) page(ctx context.Context, member ring.Node, q *listing.ScanRequest) (*listing.ScanReply, error) {
	return core.Call(ctx, r.lister.core, member, core.CallScan, q, r.lister.scanLocal)
}

const (
	// nearTimeout is how long a listing waits for the near members before it asks all members at once.
	nearTimeout = 100 * time.Millisecond
	// Once a far member agrees, a listing waits for the others for minGrace, plus the time that this member
	// took divided by graceDivisor. Members that are equally far thus still take part, which helps the listing
	// to converge if keys change.
	minGrace     = time.Millisecond
	graceDivisor = 16
)

func (r listingRing) NearPages(members []ring.Node, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return core.Gather(r.Ctx, r.Poll, members, listing.AllOf(nil), func(ctx context.Context, m ring.Node) (*listing.ScanReply, error) {
		ctx, cancel := context.WithTimeout(ctx, nearTimeout)
		defer cancel()
		return r.page(ctx, m, q)
	})
}

func (r listingRing) FarPages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest, agrees func(*listing.ScanReply) bool) (map[ring.Node]*listing.ScanReply, error) {
	began := time.Now()
	graceOver, endGrace := context.WithCancel(context.Background())
	defer endGrace()
	startGrace := sync.OnceFunc(func() { time.AfterFunc(minGrace+time.Since(began)/graceDivisor, endGrace) })
	return core.Gather(r.Ctx, r.Poll, r.withoutSlow(members, enough), enough, func(ctx context.Context, m ring.Node) (*listing.ScanReply, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(graceOver, cancel)()
		reply, err := r.page(ctx, m, q)
		if err == nil && agrees(reply) {
			startGrace()
		}
		return reply, err
	})
}

func (r listingRing) Changes(members []ring.Node, q func(member ring.Node) *listing.ChangesRequest) (map[ring.Node]*listing.ChangesReply, error) {
	return core.Gather(r.Ctx, r.Poll, members, listing.AllOf(members), func(ctx context.Context, m ring.Node) (*listing.ChangesReply, error) {
		return core.Call(ctx, r.lister.core, m, core.CallChanges, q(m), r.lister.OnChanges)
	})
}

func (r listingRing) Settle(key string) error { return r.lister.replica.Rewrite(r.Ctx, key) }

// ReadStamps reads the stamps of the next keys under a prefix.
func (l *Lister) ReadStamps(ctx context.Context, prefix, after string) (*listing.Page, error) {
	open := l.OpenRing(ctx, prefix)
	for missed := 0; ; missed++ { // until ctx ends
		r, err := open(missed)
		if err != nil {
			return nil, err
		}
		page, err := listing.Stamps(r, l.replica.Coordinator(), prefix, after)
		if !errors.Is(err, listing.ErrTooFewMembers) {
			return page, core.ToBackendError(err, backend.Conflict)
		}
	}
}
