package access

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/uuid"
)

const (
	// maxTries is how often a change is tried that others get ahead of.
	maxTries = 10
	// expiredFor is how long a token that has expired is still shown.
	expiredFor = 24 * time.Hour
	// maxSwept is how many such tokens one change takes along.
	maxSwept = 16
)

func invalidf(format string, args ...any) error {
	return backend.Errorf(backend.Invalid, "", format, args...)
}

// change is commit for every change but the bootstrap. If it turns tokens on, as a restore can,
// it returns only when no agent goes by its earlier knowledge that there are none.
func (k *Keeper) change(ctx context.Context, do func(b *book) ([]backend.TxnOp, error)) error {
	k.unfollow(ctx) // a request is not ended by its own change
	wasOn := false
	err := k.commit(ctx, func(b *book) ([]backend.TxnOp, error) {
		wasOn = b.on
		return do(b)
	})
	if err != nil || wasOn {
		return err
	}
	select {
	case <-time.After(maxAge):
		return nil
	case <-ctx.Done():
		return backend.Errorf(backend.UnknownOutcome, "", "the tokens are stored, but not every agent may know them yet: %w", ctx.Err())
	}
}

// commit applies the operations that do derives from the ring's records, and tries again if
// another change came first.
func (k *Keeper) commit(ctx context.Context, do func(b *book) ([]backend.TxnOp, error)) error {
	for try := 0; ; try++ {
		known, err := k.latest(ctx)
		if err != nil {
			return err
		}
		ops, err := do(known.book)
		if err != nil {
			return err
		}
		now, err := json.Marshal(state{Since: time.Now().UTC()})
		if err != nil {
			return err
		}
		ops = append(ops, backend.TxnOp{Verb: backend.VerbCAS, Key: stateRecord, Value: now, Index: known.version})
		ops = append(ops, known.sweep(time.Now())...)
		err = k.store.ChangeRecords(ctx, ops)
		code := backend.CodeOf(err)
		if (code == backend.Conflict || code == backend.TxnConflict) && try < maxTries {
			continue
		}
		if err == nil {
			_, _ = k.latest(ctx) // if this fails, a later refresh finds the change
		}
		return err
	}
}

// sweep deletes tokens that expired long ago.
func (b *book) sweep(now time.Time) (ops []backend.TxnOp) {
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

// errOff is what Consul says without tokens.
var errOff = backend.Errorf(backend.Unauthorized, "", "ACL support disabled")

// IsOff reports whether an error says that the ring has no tokens.
func IsOff(err error) bool { return err == errOff }

// Bootstrap turns tokens on for the whole ring, and returns the first one, which may do
// everything, with its secret.
func (k *Keeper) Bootstrap(ctx context.Context) (t *Token, secret string, err error) {
	err = k.commit(ctx, func(b *book) ([]backend.TxnOp, error) {
		if b.on {
			return nil, backend.Errorf(backend.Unauthorized, "", "Permission denied: ACL bootstrap no longer allowed (reset index: %d): the ring has tokens; who has lost the first one makes another with the recovery_token of an agent", b.version)
		}
		secret = uuid.New()
		t = &Token{Accessor: uuid.New(), Description: "Bootstrap Token (Global Management)", Policies: []string{ManagementPolicy}, Created: time.Now().UTC(), hash: hashOf(secret)}
		op, err := set(tokenRecord+t.hash, t)
		return []backend.TxnOp{op}, err
	})
	return t, secret, err
}

// managed returns the book for who manages it.
func (k *Keeper) managed(ctx context.Context) (*book, error) {
	known, err := k.latest(ctx)
	switch {
	case err != nil:
		return nil, err
	case !known.on:
		return nil, errOff
	}
	return known.book, nil
}

// Tokens returns all tokens, the oldest first.
func (k *Keeper) Tokens(ctx context.Context) ([]*Token, error) {
	b, err := k.managed(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]*Token, 0, len(b.tokens))
	for _, t := range b.tokens {
		all = append(all, t)
	}
	slices.SortFunc(all, func(a, b *Token) int {
		return cmp.Or(a.Created.Compare(b.Created), strings.Compare(a.Accessor, b.Accessor))
	})
	return all, nil
}

// Self returns the token of a secret.
func (k *Keeper) Self(ctx context.Context, secret string) (*Token, error) {
	b, err := k.managed(ctx)
	if err != nil {
		return nil, err
	}
	if secret == "" {
		secret = anonymousSecret
	}
	t := b.tokens[hashOf(secret)]
	switch {
	case t == nil && secret == anonymousSecret:
		return &Token{Accessor: AnonymousToken, Description: "Anonymous Token"}, nil
	case t == nil || t.expired(time.Now()):
		return nil, ErrUnknown
	}
	return t, nil
}

// Token returns the token that an accessor names, or that a beginning of one does.
func (k *Keeper) Token(ctx context.Context, accessor string) (*Token, error) {
	b, err := k.managed(ctx)
	if err != nil {
		return nil, err
	}
	return b.token(accessor)
}

// leastPrefix is how much of an accessor names it, if no other begins so.
const leastPrefix = 8

func (b *book) token(accessor string) (*Token, error) {
	var found *Token
	for _, t := range b.tokens {
		if t.Accessor == accessor {
			return t, nil
		}
		if len(accessor) >= leastPrefix && strings.HasPrefix(t.Accessor, accessor) {
			if found != nil {
				return nil, invalidf("several tokens begin with %q; write more of it", accessor)
			}
			found = t
		}
	}
	switch {
	case found != nil:
		return found, nil
	case accessor == AnonymousToken:
		return &Token{Accessor: AnonymousToken, Description: "Anonymous Token", hash: hashOf(anonymousSecret)}, nil
	}
	return nil, notFound("token", accessor)
}

// notFound is the error about a token or policy that is not there.
func notFound(what, name string) error {
	return backend.Errorf(backend.Unauthorized, "", "ACL not found: there is no %s %q", what, name)
}

// PutToken makes a token, whose secret it returns, or changes one that has its accessor.
// The policies are named by ID or name. An empty secret is made up.
func (k *Keeper) PutToken(ctx context.Context, want Token, secret string, isNew bool) (*Token, string, error) {
	if len(want.Description) > maxDescription {
		return nil, "", invalidf("Description has %d bytes, and may have %d", len(want.Description), maxDescription)
	}
	for _, id := range []string{want.Accessor, secret} {
		if isNew && id != "" && !isID.MatchString(id) {
			return nil, "", invalidf("Invalid Token: AccessorID and SecretID are UUIDs, or left out")
		}
	}
	var t *Token
	err := k.change(ctx, func(b *book) ([]backend.TxnOp, error) {
		if !b.on {
			return nil, errOff
		}
		made := want
		if isNew {
			if err := b.fresh(&made, &secret); err != nil {
				return nil, err
			}
		} else {
			before, err := b.token(want.Accessor)
			if err != nil {
				return nil, err
			}
			made.Accessor, made.Created, made.hash, made.Expires = before.Accessor, before.Created, before.hash, before.Expires
		}
		made.Policies = nil
		for _, name := range want.Policies {
			p, err := b.policy(name)
			if err != nil {
				return nil, err
			}
			if !slices.Contains(made.Policies, p.ID) {
				made.Policies = append(made.Policies, p.ID)
			}
		}
		if len(made.Policies) > maxPoliciesEach {
			return nil, invalidf("a token may have %d policies", maxPoliciesEach)
		}
		t = &made
		op, err := set(tokenRecord+made.hash, t)
		return []backend.TxnOp{op}, err
	})
	if known := k.known.Load(); err == nil && known.tokens[t.hash] != nil {
		t = known.tokens[t.hash] // with its indexes
	}
	return t, secret, err
}

// fresh completes a token that is to be made.
func (b *book) fresh(t *Token, secret *string) error {
	if len(b.tokens) >= MaxTokens {
		return backend.Errorf(backend.TooLarge, "", "the ring has %d tokens, its limit; delete some", len(b.tokens))
	}
	if *secret == "" {
		*secret = uuid.New()
	}
	if t.Accessor == "" {
		t.Accessor = uuid.New()
	}
	t.Created, t.hash = time.Now().UTC(), hashOf(*secret)
	if _, there := b.tokens[t.hash]; there {
		return invalidf("Invalid Token: SecretID is that of another token")
	}
	if _, err := b.token(t.Accessor); err == nil {
		return invalidf("Invalid Token: AccessorID is that of another token")
	}
	return nil
}

// DeleteToken deletes a token. It is of no use at any agent within seconds.
func (k *Keeper) DeleteToken(ctx context.Context, accessor string) error {
	return k.change(ctx, func(b *book) ([]backend.TxnOp, error) {
		if !b.on {
			return nil, errOff
		}
		t, err := b.token(accessor)
		if err != nil {
			return nil, err
		}
		if t.Accessor == AnonymousToken {
			return nil, invalidf("Delete operation not permitted on the anonymous token; take its policies away")
		}
		return []backend.TxnOp{{Verb: backend.VerbDelete, Key: tokenRecord + t.hash}}, nil
	})
}

// Policies returns all policies, by name.
func (k *Keeper) Policies(ctx context.Context) ([]*Policy, error) {
	b, err := k.managed(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]*Policy, 0, len(b.policies))
	for _, p := range b.policies {
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b *Policy) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// Policy returns the policy that an ID or a name names.
func (k *Keeper) Policy(ctx context.Context, name string) (*Policy, error) {
	b, err := k.managed(ctx)
	if err != nil {
		return nil, err
	}
	return b.policy(name)
}

func (b *book) policy(name string) (*Policy, error) {
	if p := b.policies[name]; p != nil {
		return p, nil
	}
	for _, p := range b.policies {
		if p.Name == name {
			return p, nil
		}
	}
	return nil, notFound("policy", name)
}

// PutPolicy makes a policy, or changes the one that has its ID.
func (k *Keeper) PutPolicy(ctx context.Context, want Policy) (*Policy, error) {
	switch _, err := parse(want.Rules); {
	case err != nil:
		return nil, invalidf("Invalid Policy: the rules: %w", err)
	case !policyName.MatchString(want.Name):
		return nil, invalidf("Invalid Policy: invalid Name. Only alphanumeric characters, a '-' and '_' are allowed, 1 to 128 of them")
	case len(want.Description) > maxDescription:
		return nil, invalidf("Description has %d bytes, and may have %d", len(want.Description), maxDescription)
	}
	var p *Policy
	err := k.change(ctx, func(b *book) ([]backend.TxnOp, error) {
		if !b.on {
			return nil, errOff
		}
		made := want
		if made.ID != "" {
			before := b.policies[made.ID]
			if before == nil {
				return nil, notFound("policy", made.ID)
			}
			if before.created == 1 {
				return nil, invalidf("the policy %s is part of the program, and can not be changed", before.Name)
			}
		} else if made.ID = uuid.New(); len(b.policies) >= MaxPolicies {
			return nil, backend.Errorf(backend.TooLarge, "", "the ring has %d policies, its limit; delete some", len(b.policies))
		}
		if other, err := b.policy(made.Name); err == nil && other.ID != made.ID {
			return nil, invalidf("Invalid Policy: A Policy with Name %q already exists", made.Name)
		}
		p = &made
		op, err := set(policyRecord+made.ID, p)
		return []backend.TxnOp{op}, err
	})
	if known := k.known.Load(); err == nil && known.policies[p.ID] != nil {
		p = known.policies[p.ID] // with its indexes
	}
	return p, err
}

// DeletePolicy deletes a policy. Tokens that have it may do less from then on.
func (k *Keeper) DeletePolicy(ctx context.Context, name string) error {
	return k.change(ctx, func(b *book) ([]backend.TxnOp, error) {
		if !b.on {
			return nil, errOff
		}
		p, err := b.policy(name)
		if err != nil {
			return nil, err
		}
		if p.created == 1 {
			return nil, invalidf("the policy %s is part of the program, and can not be deleted", p.Name)
		}
		return []backend.TxnOp{{Verb: backend.VerbDelete, Key: policyRecord + p.ID}}, nil
	})
}

// PolicyNames returns the names of policies by their IDs, of those that there are.
func (k *Keeper) PolicyNames(ctx context.Context) (map[string]string, error) {
	b, err := k.managed(ctx)
	if err != nil {
		return nil, err
	}
	names := make(map[string]string, len(b.policies))
	for id, p := range b.policies {
		names[id] = p.Name
	}
	return names, nil
}
