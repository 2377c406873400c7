package acl

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

const (
	// maxTries is the number of attempts for a change that conflicts with other changes.
	maxTries = 30
	// retryPause bounds the random backoff before the second attempt. The bound grows with each further
	// attempt.
	retryPause = 10 * time.Millisecond
	// expiredFor is how long an expired token is still listed.
	expiredFor = 24 * time.Hour
	// maxSwept is how many expired tokens and spare markers are deleted along with one change.
	maxSwept = 16
)

func invalidf(format string, args ...any) error {
	return backend.Errorf(backend.Invalid, "", format, args...)
}

// A change derives operations from the ring's records. It returns nil if there is nothing to do.
type change func(b *aclSnapshot) ([]backend.TxnOp, error)

func noChange(*aclSnapshot) ([]backend.TxnOp, error) { return nil, nil }

// commit makes a change atomically, and retries if another agent's change commits first. Any two changes conflict, so an
// agent serializes its own.
func (res *Resolver) commit(ctx context.Context, do change) error {
	res.unfollow(ctx) // A request must not be canceled by its own change.
	select {
	case res.changeLock <- struct{}{}:
		defer func() { <-res.changeLock }()
	case <-ctx.Done():
		return errContended
	}
	for try := 1; try <= maxTries; try++ {
		known, err := res.latest(ctx)
		if err != nil {
			return err
		}
		if known.unsettled {
			if err = res.settle(ctx, known.aclSnapshot); err == nil {
				continue
			}
		} else {
			err = res.apply(ctx, known.aclSnapshot, do)
		}
		if code := backend.CodeOf(err); code != backend.Conflict && code != backend.TxnConflict || err == errOutdated {
			return err
		}
		select {
		case <-time.After(rand.N(time.Duration(try) * retryPause)):
		case <-ctx.Done():
			return errContended
		}
	}
	return errContended
}

// apply makes a change if b is still current. That enables ACLs, unless there is nothing to do.
func (res *Resolver) apply(ctx context.Context, b *aclSnapshot, do change) error {
	ops, err := do(b)
	if err != nil || ops == nil {
		return err
	}
	var next state
	var claim []backend.TxnOp
	switch {
	case len(ops) > maxBatch:
		claim, err = res.stage(ctx, b, ops)
		ops, next.Pending = nil, b.enabled
	case !b.enabled:
		claim, err = res.stage(ctx, b, nil)
	default:
		ops = append(ops, b.sweep(time.Now(), ops)...)
		next.Journal = b.journalAfter(ops)
	}
	if err != nil {
		return err
	}
	if err := res.writeState(ctx, b, next, append(ops, claim...)); err != nil {
		return err
	}
	_, _ = res.latest(ctx) // If this fails, a later refresh finds the change.
	return nil
}

// writeState replaces the state record of b, together with some operations.
func (res *Resolver) writeState(ctx context.Context, b *aclSnapshot, next state, ops []backend.TxnOp) error {
	next.Since, next.Marked = time.Now().UTC(), true
	op, err := set(stateRecord, next)
	if err != nil {
		return err
	}
	op.Verb, op.Index = backend.VerbCAS, b.version
	return res.store.ChangeRecords(ctx, append(ops, op))
}

var errContended = backend.Errorf(backend.NotReady, "", "the change was not made, because it conflicted with other changes to tokens, policies or roles; try again")

// sweep returns the operations that delete long-expired tokens and spare markers, except those that a change writes.
func (b *aclSnapshot) sweep(now time.Time, beside []backend.TxnOp) (ops []backend.TxnOp) {
	add := func(name string) (more bool) {
		if !slices.ContainsFunc(beside, func(op backend.TxnOp) bool { return op.Key == name }) {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbDelete, Key: name})
		}
		return len(ops) < maxSwept
	}
	for t := range b.byExpiry.values() {
		if !t.expired(now.Add(-expiredFor)) {
			break
		}
		if !add(tokenRecord + t.hash) {
			return ops
		}
	}
	for name := range b.spareMarkers.all() {
		if !add(markerRecord + name) {
			break
		}
	}
	return ops
}

// put returns the change's only operation, which stores a record.
func put(name string, r record) ([]backend.TxnOp, error) {
	op, err := set(name, r)
	return []backend.TxnOp{op}, err
}

func set(name string, v any) (backend.TxnOp, error) {
	text, err := json.Marshal(v)
	return backend.TxnOp{Verb: backend.VerbSet, Key: name, Value: text}, err
}

// errDisabled is Consul's error for a ring without tokens.
var errDisabled = backend.Errorf(backend.Unauthorized, "", phrase.ACLsDisabled)

// IsDisabled reports whether err means that the ring has no tokens.
func IsDisabled(err error) bool { return err == errDisabled }

// currentSnapshot returns an up-to-date snapshot, or errDisabled.
func (res *Resolver) currentSnapshot(ctx context.Context) (*aclSnapshot, error) {
	known, err := res.latest(ctx)
	switch {
	case err != nil:
		return nil, err
	case !known.enabled:
		return nil, errDisabled
	}
	return known.aclSnapshot, nil
}

// CheckEnabled returns nil if a quorum confirms that the ring has tokens. IsDisabled recognizes the opposite.
func (res *Resolver) CheckEnabled(ctx context.Context) error {
	_, err := res.currentSnapshot(ctx)
	return err
}

type callerKey struct{}

// OnBehalfOf returns a context in which a change to tokens or policies commits only if the secret still has
// acl:write at that moment, regardless of what the agent knew when it admitted the request.
func OnBehalfOf(ctx context.Context, secret string) context.Context {
	return context.WithValue(ctx, callerKey{}, callerHash(secret))
}

// edit makes a change in a ring that has tokens, on behalf of the caller in ctx if there is one.
func (res *Resolver) edit(ctx context.Context, do change) error {
	return res.commit(ctx, func(b *aclSnapshot) ([]backend.TxnOp, error) {
		if !b.enabled {
			return nil, errDisabled
		}
		if hash, ok := ctx.Value(callerKey{}).(string); ok && !res.isRecovery(hash) && hash != ownerHash {
			rights, err := b.resolve(hash)
			if err != nil {
				return nil, err
			}
			if !rights.May(Write, ACL, "") {
				return nil, backend.Errorf(backend.Unauthorized, "", phrase.PermissionDenied+": the token with AccessorID '%s' lacks permission 'acl:write'", rights.Accessor)
			}
		}
		return do(b)
	})
}

// The errors for a missing token, policy or role that a request names. They never repeat the name, which
// may be a secret given by mistake.
var (
	ErrNoToken  = backend.Errorf(backend.Unauthorized, "", phrase.ACLNotFound+": the token does not exist; name it by its accessor, as chord-plugin token list shows it")
	ErrNoPolicy = backend.Errorf(backend.Unauthorized, "", phrase.ACLNotFound+": the policy does not exist; chord-plugin policy list shows those that do")
	ErrNoRole   = backend.Errorf(backend.Unauthorized, "", phrase.ACLNotFound+": the role does not exist; chord-plugin role list shows those that do")
)

func checkDescription(text string) error {
	if len(text) > maxDescription {
		return invalidf("Description has %d bytes, and the limit is %d", len(text), maxDescription)
	}
	if !utf8.ValidString(text) {
		return invalidf("Description must be valid UTF-8")
	}
	return nil
}
