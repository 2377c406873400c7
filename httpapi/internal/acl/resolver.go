package acl

import (
	"context"
	"crypto/subtle"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// Store gives access to the records that a ring keeps about itself.
type Store interface {
	// Record returns a record, or nil if it does not exist. A stale read needs no quorum and prefers this
	// member's own copy. It fails with NoQuorum if no owner responds, and with TxnConflict if the copy has
	// a change whose outcome is unknown.
	Record(ctx context.Context, name string, stale bool) (*backend.Entry, error)
	// Records returns the records whose names begin with prefix, as of a single point in time.
	Records(ctx context.Context, prefix string) (*backend.ListResult, error)
	// ChangeRecords applies operations to records atomically.
	ChangeRecords(ctx context.Context, ops []backend.TxnOp) error
}

// maxAge is the maximum age of a snapshot that may authorize a request.
const maxAge = 3 * time.Second

// A Resolver maps secrets to rights, and manages tokens, policies and roles. It refreshes its snapshot in the
// background, so that neither a caller's deadline nor the absence of callers affects the refresh.
type Resolver struct {
	store          Store
	datacenter     string
	recovery       string // the hash of the recovery token, or empty
	recoveryRights *Rights
	started        time.Time
	initial        string                // the secret given to RequireTokens, or empty
	initialErr     atomic.Pointer[error] // the result of the last attempt to store it

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	known      atomic.Pointer[timedSnapshot] // nil until the ring has responded
	last       atomic.Pointer[refreshResult] // the most recently completed refresh
	attempts   atomic.Uint64                 // counts the refreshes that have begun
	wake       chan struct{}                 // requests an immediate refresh
	used       atomic.Bool                   // a request has arrived since the last refresh
	early      chan struct{}                 // requests a refresh within the rate limit for unknown tokens
	changeLock chan struct{}                 // held while this agent changes the records
	cursorKey  atomic.Pointer[cursorKey]     // nil until a cursor has been sealed or opened

	mu        sync.Mutex
	followers map[*follower]struct{}
}

// timedSnapshot is a snapshot with a time at which it was known to be current.
type timedSnapshot struct {
	*aclSnapshot
	at    time.Time
	epoch uint64 // of the ring at that time
}

// New returns a resolver, which the caller must close. recovery, if not empty, is a secret that has all
// rights at this agent, even without a quorum. Policies and identities that list datacenters have an effect
// only if they list the given one.
func New(store Store, recovery, datacenter string) *Resolver {
	res := &Resolver{store: store, datacenter: datacenter, started: time.Now(), wake: make(chan struct{}, 1), early: make(chan struct{}, 1), changeLock: make(chan struct{}, 1), followers: map[*follower]struct{}{}}
	if recovery != "" {
		res.recovery, res.recoveryRights = hashOf(recovery), AllRights("recovery", "the recovery token")
	}
	res.last.Store(&refreshResult{superseded: make(chan struct{})})
	res.ctx, res.cancel = context.WithCancel(context.Background())
	res.wg.Go(res.run)
	res.wg.Go(res.keepSettled)
	return res
}

// Close stops the resolver and waits for its goroutines.
func (res *Resolver) Close() {
	res.mu.Lock()
	res.cancel()
	res.mu.Unlock()
	res.wg.Wait()
}

// spawn runs f in a goroutine that Close waits for. It returns false once the resolver is closed.
func (res *Resolver) spawn(f func()) bool {
	res.mu.Lock()
	defer res.mu.Unlock()
	if res.ctx.Err() != nil {
		return false
	}
	res.wg.Go(f)
	return true
}

// ErrUnknownToken is the error for a token that does not exist, was deleted or has expired.
var ErrUnknownToken = backend.Errorf(backend.Unauthorized, "", phrase.UnknownToken+", or it was deleted or has expired")

var errClosed = backend.Errorf(backend.NotReady, "", "this agent is stopping; try another one")

// Unrestricted holds the rights of every caller in a ring without tokens.
var Unrestricted = AllRights("", "")

// anonymousRights holds the rights of the anonymous token until it is given policies.
var anonymousRights = newRights(AnonymousToken, "the anonymous token", nil)

var anonymousHash = hashOf(anonymousSecret)

// callerHash returns the hash of a caller's secret. The empty secret means the anonymous token.
func callerHash(secret string) string {
	if secret == "" {
		return anonymousHash
	}
	return hashOf(secret)
}

func (res *Resolver) isRecovery(hash string) bool {
	return res.recovery != "" && subtle.ConstantTimeCompare([]byte(hash), []byte(res.recovery)) == 1
}

// Resolve returns the rights of a secret, which is empty for a caller without a token. It returns the same
// pointer as long as the token, its roles and its policies are unchanged, and Unrestricted only if the ring
// is known to have no tokens. If the rights are not known before ctx ends, it fails with an error other than
// Unauthorized.
func (res *Resolver) Resolve(ctx context.Context, secret string) (*Rights, error) {
	if res.initial != "" {
		return res.awaitInitial(ctx, secret)
	}
	return res.resolve(ctx, secret)
}

func (res *Resolver) resolve(ctx context.Context, secret string) (*Rights, error) {
	hash := callerHash(secret)
	if hash == ownerHash {
		return ownerRights, nil
	}
	if res.isRecovery(hash) {
		return res.recoveryRights, nil
	}
	if !res.used.Load() {
		res.used.Store(true)
	}
	arrived := time.Now()
	for {
		last := res.last.Load()
		if known := res.known.Load(); known != nil && elapsed(known.at, arrived) < maxAge {
			if rights, err := known.resolve(hash); err == nil {
				return rights, nil
			}
			res.CatchUp(ctx)
			return res.known.Load().resolve(hash)
		}
		if last.fallback != nil {
			return last.fallback.resolve(ctx, hash)
		}
		if last.unavailable {
			return nil, last.err
		}
		if err := res.await(ctx, last); err != nil {
			return nil, err
		}
	}
}

// CatchUp waits for a refresh that begins after the call, because another agent may have just created the
// caller's token. Anyone can cause this, so callers share refreshes, whose rate is limited. It does not wait
// while refreshes fail.
func (res *Resolver) CatchUp(ctx context.Context) {
	begun := res.attempts.Load()
	for last := res.last.Load(); last.err == nil && last.number <= begun; last = res.last.Load() {
		if res.attempts.Load() == begun {
			select {
			case res.early <- struct{}{}:
			default:
			}
		}
		if res.await(ctx, last) != nil {
			return
		}
	}
}

// elapsed returns the time from a to b. It also considers the wall clock, because the monotonic clock does
// not advance while the machine is suspended.
func elapsed(a, b time.Time) time.Duration {
	return max(b.Sub(a), b.Round(0).Sub(a.Round(0)))
}

// HasHeardQuorum reports whether a quorum has told the resolver if the ring has tokens. Until then, a result of Unrestricted
// rests on a copy that may predate the first token.
func (res *Resolver) HasHeardQuorum() bool { return res.known.Load() != nil }

// Enabled reports whether the ring is known to have tokens. False can also mean that this is not known yet,
// so only Resolve may be used to authorize a request.
func (res *Resolver) Enabled() bool {
	if f := res.last.Load().fallback; f != nil {
		return f.isEnabled()
	}
	known := res.known.Load()
	return known != nil && known.enabled
}
