package agent

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/activehost"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// A ring that another has replaced serves no keys and saves nothing. It would give old data to revoked tokens, its servers
// would revoke live leases, and its snapshots would push out the history. The operator can still ask for a snapshot, to
// save what the other ring lacks. Package backup finds the marks.

const (
	// lookInterval is how often a node looks for marks in its target.
	lookInterval = time.Minute
	// vacantLookInterval replaces it while a cluster has no active server, as during a planned switch to another ring.
	vacantLookInterval = 5 * time.Second
	// lookRetry is the pause after a look has failed.
	lookRetry = 10 * time.Second
	// maxLookWait is how long a caller waits for a look. An unreachable target must not stop a healthy ring.
	maxLookWait = 3 * time.Second
	// firstReadPause is the pause between a starting node's attempts to read the ring's record of its marks.
	firstReadPause = 250 * time.Millisecond
	// promotionSource is the source of the problem.
	promotionSource = "promotion"
)

const replacedText = "the ring %s " + phrase.RingReplaced + ", so this one serves no keys, and saves nothing. " +
	"Make it the standby of that ring: chord-plugin snapshot restore -at latest -standby -replace -identity KEY DIR, with the " +
	"backup key and the snapshot_dir of that ring. To serve from this ring again instead, stop the writers of that one, and run " +
	"chord-plugin snapshot forget -promotion"

// replacement is what a node knows about the takeover of its ring.
type replacement struct {
	// by names the ring that has taken over, or is nil.
	by atomic.Pointer[string]
	// index is that of the ring's record, as last read.
	index atomic.Uint64
	// reading keeps an earlier read from replacing a later one. It is a semaphore.
	reading chan struct{}
	// firstLook ends once a starting node has learned whether it is replaced, or has waited long enough. startWait begins
	// that wait.
	firstLook    context.Context
	endFirstLook context.CancelFunc
	startWait    func()

	// target is nil without snapshot_dir. looking is a semaphore that guards its use, and looked.
	target  atomic.Pointer[backupTarget]
	looking chan struct{}
	// looked is when the last successful look began. It has no monotonic reading, so that a suspension counts.
	looked time.Time
}

func newReplacement(ctx context.Context) *replacement {
	r := &replacement{reading: make(chan struct{}, 1), looking: make(chan struct{}, 1)}
	r.firstLook, r.endFirstLook = context.WithCancel(ctx)
	r.startWait = sync.OnceFunc(func() { time.AfterFunc(maxLookWait, r.endFirstLook) })
	return r
}

// refusal returns an error if the ring is known to be replaced.
func (r *replacement) refusal() error {
	if by := r.by.Load(); by != nil {
		return backend.Errorf(backend.NotReady, "", replacedText, *by)
	}
	return nil
}

// admitWrite implements chord.Config.AdmitWrite.
func (n *Node) admitWrite(ctx context.Context) error {
	select {
	case <-n.replacement.firstLook.Done():
	default:
		if err := n.awaitFirstLook(ctx); err != nil {
			return err
		}
	}
	return n.replacement.refusal()
}

// AdmitRead implements chord.Config.AdmitRead, and lets the HTTP API refuse an export. A node without a quorum cannot learn of
// a mark, and still serves stale reads.
func (n *Node) AdmitRead(ctx context.Context) error {
	select {
	case <-n.replacement.firstLook.Done():
	default:
		if n.HasQuorum() {
			return n.admitWrite(ctx)
		}
	}
	return n.replacement.refusal()
}

// awaitFirstLook delays a call at a starting node. The wait begins only with the quorum, which a region that returns
// may take long to regain.
func (n *Node) awaitFirstLook(ctx context.Context) error {
	if !n.HasQuorum() {
		if _, _, err := backup.ReadPromotion(ctx, n); err != nil {
			return err
		}
	}
	n.replacement.startWait()
	select {
	case <-n.replacement.firstLook.Done():
		return nil
	case <-ctx.Done():
		return backend.WithContextError(ctx, backend.Errorf(backend.NotReady, "", "this node has just started; try again"))
	}
}

// admitSave returns an error if the ring is replaced, or if the node cannot tell from its target.
func (n *Node) admitSave(ctx context.Context) error {
	err := n.lookForMarks(ctx, lookInterval)
	if refusal := n.replacement.refusal(); refusal != nil {
		return refusal
	}
	return err
}

// followMarks keeps the node's knowledge current. It ignores errors, because status reports an unavailable ring or target anyway.
func (n *Node) followMarks(ctx context.Context) {
	r := n.replacement
	for n.readReplacement(ctx) != nil {
		if sleep.For(ctx, firstReadPause) != nil {
			return
		}
	}
	var failed time.Time
	for lookedAt := r.index.Load(); ; {
		maxAge := lookInterval
		if n.lacksActiveServer() {
			maxAge = vacantLookInterval
		}
		if index := r.index.Load(); index != lookedAt { // The operator may have forgotten a mark in this node's target.
			maxAge, lookedAt = 0, index
		}
		if time.Since(failed) >= lookRetry && n.lookForMarks(ctx, maxAge) != nil {
			failed = time.Now()
		}
		r.endFirstLook()
		if r.refusal() != nil { // A session without a TTL needs no renewal.
			n.endTerms(ctx)
		}
		if sleep.For(ctx, clusterPoll) != nil {
			return
		}
		if len(n.backups.Schedules()) > 0 || r.refusal() != nil { // Only a ring with a target can be marked.
			_ = n.readReplacement(ctx)
		}
	}
}

func (n *Node) endTerms(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	_ = activehost.EndTerms(ctx, n.Instance, slices.Concat(n.hostPrefixes, []string{"", hostkeys.ConsulPrefix})...) // It is repeated.
}

// readReplacement adopts the ring's record of its marks.
func (n *Node) readReplacement(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	r := n.replacement
	select {
	case r.reading <- struct{}{}:
		defer func() { <-r.reading }()
	case <-ctx.Done():
		return ctx.Err()
	}
	by, index, err := backup.ReadPromotion(ctx, n)
	if err != nil {
		return err
	}
	r.index.Store(index)
	if by == "" {
		r.by.Store(nil)
		n.problems.Put(promotionSource)
		return nil
	}
	r.by.Store(&by)
	n.problems.Put(promotionSource, problem.RingReplaced.New(replacedText, by))
	return nil
}

// lookForMarks examines the node's target, unless it has none, or the last look is more recent than maxAge.
func (n *Node) lookForMarks(ctx context.Context, maxAge time.Duration) error {
	r := n.replacement
	target := r.target.Load()
	if target == nil {
		return nil
	}
	select {
	case r.looking <- struct{}{}:
		defer func() { <-r.looking }()
	case <-ctx.Done():
		return ctx.Err()
	}
	began := time.Now().Round(0)
	if began.Sub(r.looked).Abs() < maxAge {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	self := n.Instance.Health()
	finder := backup.MarkFinder{Jobs: n.backups.Jobs, Node: n.name, Ring: backup.RingLabel(self.RingID, self.RingName)}
	err := target.use(ctx, func(store backup.Store) error {
		finder.Store = store
		return finder.Look(ctx)
	})
	if errors.Is(err, backup.ErrMarkStays) { // The ring ignores the file, and the next look tries again.
		n.log.Warn("check the permissions of snapshot_dir", "error", err)
		err = nil
	}
	if err == nil {
		err = n.readReplacement(ctx)
	}
	if err == nil {
		r.looked = began
	}
	return err
}

// lookBriefly is like lookForMarks, for a request of the operator.
func (n *Node) lookBriefly(ctx context.Context) error {
	if n.replacement.target.Load() == nil {
		return errors.New("it has no snapshot_dir")
	}
	ctx, cancel := context.WithTimeout(ctx, maxLookWait)
	defer cancel()
	return n.lookForMarks(ctx, 0)
}

// forgetPromotion puts the ring back into service, and deletes its marks. That includes one which it has not found yet,
// if this node reaches the target.
func (n *Node) forgetPromotion(ctx context.Context) error {
	unseen := n.lookBriefly(ctx)
	wasReplaced, err := backup.ForgetPromotion(ctx, n)
	switch {
	case err != nil:
		return err
	case !wasReplaced && unseen != nil:
		return backend.Errorf(backend.Invalid, "", "the ring has found no mark so far, and this node cannot look for one: %v. "+
			"Ask a node that reaches the ring's snapshot_dir, or delete the files named replaced-* there", unseen)
	case !wasReplaced:
		return nil
	}
	n.log.Warn("the ring no longer counts as replaced, and deletes the marks of earlier takeovers")
	if unseen == nil {
		_ = n.lookBriefly(ctx) // followMarks deletes what remains.
	}
	return n.readReplacement(ctx)
}
