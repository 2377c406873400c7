package acl

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"time"
	"unicode/utf8"
	"uuid"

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
	// maxSwept is how many expired tokens are deleted along with one change.
	maxSwept = 16
)

func invalidf(format string, args ...any) error {
	return backend.Errorf(backend.Invalid, "", format, args...)
}

// change commits any change except the bootstrap. If the change enables ACLs, as a restore can, it returns
// only once no agent can still rely on a snapshot without tokens.
func (res *Resolver) change(ctx context.Context, do func(b *aclSnapshot) ([]backend.TxnOp, error)) error {
	res.unfollow(ctx) // A request must not be canceled by its own change.
	wasEnabled := false
	err := res.commit(ctx, func(b *aclSnapshot) ([]backend.TxnOp, error) {
		wasEnabled = b.enabled
		return do(b)
	})
	if err != nil || wasEnabled {
		return err
	}
	select {
	case <-time.After(maxAge):
		return nil
	case <-ctx.Done():
		return backend.Errorf(backend.UnknownOutcome, "", "the tokens are stored, but not every agent may know them yet: %w", ctx.Err())
	}
}

// commit applies the operations that do derives from the ring's records, and retries if another agent's
// change commits first. Any two changes conflict, so an agent serializes its own.
func (res *Resolver) commit(ctx context.Context, do func(b *aclSnapshot) ([]backend.TxnOp, error)) error {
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
		ops, err := do(known.aclSnapshot)
		if err != nil {
			return err
		}
		now, err := json.Marshal(state{Since: time.Now().UTC(), Change: uuid.NewV4().String()})
		if err != nil {
			return err
		}
		ops = append(ops, known.sweep(time.Now())...)
		res.ownChange.Store(&ownChange{base: known, state: now, ops: ops})
		ops = append(ops, backend.TxnOp{Verb: backend.VerbCAS, Key: stateRecord, Value: now, Index: known.version})
		err = res.store.ChangeRecords(ctx, ops)
		if err == nil {
			_, _ = res.latest(ctx) // If this fails, a later refresh finds the change.
			return nil
		}
		if code := backend.CodeOf(err); code != backend.Conflict && code != backend.TxnConflict {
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

var errContended = backend.Errorf(backend.NotReady, "", "the change was not made, because it conflicted with other changes to tokens, policies or roles; try again")

// sweep returns the operations that delete long-expired tokens.
func (b *aclSnapshot) sweep(now time.Time) (ops []backend.TxnOp) {
	if b.firstExpiry.IsZero() || now.Sub(b.firstExpiry) < expiredFor {
		return nil
	}
	for hash, t := range b.tokens {
		if len(ops) < maxSwept && t.expired(now.Add(-expiredFor)) {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbDelete, Key: tokenRecord + hash})
		}
	}
	return ops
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

type callerKey struct{}

// OnBehalfOf returns a context in which a change to tokens or policies commits only if the secret still has
// acl:write at that moment, regardless of what the agent knew when it admitted the request.
func OnBehalfOf(ctx context.Context, secret string) context.Context {
	return context.WithValue(ctx, callerKey{}, callerHash(secret))
}

// edit makes a change in a ring that has tokens, on behalf of the caller in ctx if there is one.
func (res *Resolver) edit(ctx context.Context, do func(b *aclSnapshot) (backend.TxnOp, error)) error {
	return res.change(ctx, func(b *aclSnapshot) ([]backend.TxnOp, error) {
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
		op, err := do(b)
		return []backend.TxnOp{op}, err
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
